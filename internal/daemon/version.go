package daemon

import (
	"cmp"
	"regexp"
	"runtime/debug"
)

// Version is the program version, set with -ldflags -X. If unset, as with `go install`, it comes
// from the Go build information.
var Version string

// Built describes the source revision of this binary, if the build recorded it.
var Built Source

// Source identifies a revision of the repository.
type Source struct {
	Revision string // commit hash or its first 12 digits; empty if not recorded
	Modified bool   // the work tree had uncommitted changes
	Time     string // commit time, RFC 3339
}

func init() {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	var recorded string
	recorded, Built = readBuild(info)
	if Version == "" {
		Version = recorded
	}
}

const modulePath = "github.com/coordd/coordd"

// pseudoVersion matches a module pseudo-version and captures the commit hash.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})(\+dirty)?$`)

// readBuild returns the version and source of a build. When built from a checkout, the commit is in
// the build settings. When built from a downloaded module, the commit is available only from a
// pseudo-version. `go run` records neither without -buildvcs=true.
//
// In a program that embeds a node, coordd is a dependency, and the settings describe the program.
func readBuild(info *debug.BuildInfo) (version string, src Source) {
	for _, dep := range info.Deps {
		if dep.Path == modulePath {
			info = &debug.BuildInfo{Main: *cmp.Or(dep.Replace, dep)}
		}
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			src.Revision = s.Value
		case "vcs.modified":
			src.Modified = s.Value == "true"
		case "vcs.time":
			src.Time = s.Value
		}
	}
	version = info.Main.Version
	if m := pseudoVersion.FindStringSubmatch(version); m != nil && src.Revision == "" {
		src.Revision = m[1]
		src.Modified = m[2] != ""
	}
	if version == "" || version == "(devel)" {
		version = "dev"
	}
	return version, src
}

// Revision returns the commit that the program was built from, or "" if it was not recorded.
func Revision() string { return Built.Revision }
