package version

// The version of each release. Never change a value.
const (
	V010 = 3
	V020 = 6
	V030 = 7
	V040 = 11
	V050 = 12 // the first release whose upgrade an operator finishes
	V060 = 13
)

// The formats of this binary, which are those of the last release in the table.
const (
	Current         = V060
	CurrentSnapshot = 12
)

// Release is a release and the highest formats that it reads and writes.
type Release struct {
	Name     string
	Version  uint32
	Snapshot uint16
}

// releases is sorted by age. Never change a row.
var releases = []Release{
	{"0.1.0", V010, 3},
	{"0.2.0", V020, 5},
	{"0.3.0", V030, 6},
	{"0.4.0", V040, 10},
	{"0.5.0", V050, 11},
	{"0.6.0", V060, 12},
}

// Earliest returns the first release that supports a version, or the zero value if none does.
func Earliest(version uint32) Release {
	return first(func(r Release) bool { return r.Version >= version })
}

// EarliestForSnapshot is like [Earliest] for a snapshot format.
func EarliestForSnapshot(format uint16) Release {
	return first(func(r Release) bool { return r.Snapshot >= format })
}

func first(matches func(Release) bool) Release {
	for _, r := range releases {
		if matches(r) {
			return r
		}
	}
	return Release{}
}
