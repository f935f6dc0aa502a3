package files

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// NotMounted returns an error if dir is under a configured mount point that is not mounted yet.
// Such a directory must not be mistaken for an empty one.
func NotMounted(dir string) error {
	dir, err := filepath.Abs(dir)
	mounted, readErr := os.ReadFile("/proc/self/mountinfo")
	if err != nil || readErr != nil {
		return nil // no mount information on this system
	}
	table, _ := os.ReadFile("/etc/fstab") // a missing file is treated as empty
	configured := fstabMountPoints(string(table))
	units, _ := filepath.Glob("/etc/systemd/system/*.mount")
	for _, u := range units {
		text, _ := os.ReadFile(u)
		configured = append(configured, unitMountPoints(string(text))...)
	}
	point := missingMount(resolveLinks(dir), configured, mountedIn(string(mounted)))
	if point == "" {
		return nil
	}
	return &Error{
		Err:   os.ErrNotExist,
		Cause: fmt.Sprintf("%s is configured as a mount point but is not mounted", point),
		Remedy: "mount " + point +
			", then restart; if the mount is obsolete, remove it from /etc/fstab or delete its .mount unit",
		Transient: true,
	}
}

// resolveLinks resolves symlinks in the longest existing prefix of a path.
func resolveLinks(path string) string {
	for p := path; p != filepath.Dir(p); p = filepath.Dir(p) {
		if real, err := filepath.EvalSymlinks(p); err == nil {
			return filepath.Join(real, strings.TrimPrefix(path, p))
		}
	}
	return path
}

// missingMount returns the configured mount point of dir if it is not mounted, or "".
func missingMount(dir string, configured, mounted []string) string {
	deepest := func(points []string) (at string) {
		for _, p := range points {
			if len(p) > len(at) && within(dir, p) {
				at = p
			}
		}
		return at
	}
	point := deepest(configured)
	if point != "" && !slices.Contains(mounted, point) && len(deepest(mounted)) < len(point) {
		return point
	}
	return ""
}

var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// fstabMountPoints returns the mount points listed in a table in /etc/fstab format. Like mountedIn,
// it omits directories that are bound onto themselves.
func fstabMountPoints(table string) (points []string) {
	for line := range strings.Lines(table) {
		f := strings.Fields(line)
		if len(f) >= 3 && !strings.HasPrefix(f[0], "#") && strings.HasPrefix(f[1], "/") && !samePath(f[0], f[1]) {
			points = append(points, filepath.Clean(unescape.Replace(f[1])))
		}
	}
	return points
}

// unitMountPoints is like fstabMountPoints, for a systemd mount unit.
func unitMountPoints(unit string) []string {
	settings := make(map[string]string)
	for line := range strings.Lines(unit) {
		key, value, _ := strings.Cut(line, "=")
		settings[strings.TrimSpace(key)] = strings.TrimSpace(value)
	}
	if where := settings["Where"]; where != "" && !samePath(settings["What"], where) {
		return []string{filepath.Clean(where)}
	}
	return nil
}

func samePath(a, b string) bool { return filepath.Clean(a) == filepath.Clean(b) }

// mount is a line of /proc/self/mountinfo.
type mount struct {
	parent      string
	root, point string
	fileSystem  string // the device and its options, which distinguish Btrfs subvolumes
}

// mountedIn returns the mount points listed in a table in /proc/self/mountinfo format. It omits
// directories that are bound onto themselves: systemd binds each writable directory of a sandboxed
// service that way, whether or not the disk is mounted.
func mountedIn(info string) (points []string) {
	mounts := make(map[string]mount)
	for line := range strings.Lines(info) { // 36 35 98:0 /root /mount/point … options
		if f := strings.Fields(line); len(f) >= 5 {
			mounts[f[0]] = mount{
				parent:     f[1],
				root:       unescape.Replace(f[3]),
				point:      unescape.Replace(f[4]),
				fileSystem: f[2] + " " + f[len(f)-1],
			}
		}
	}
	for id, m := range mounts {
		parent := mounts[m.parent]
		covered := filepath.Join(parent.root, strings.TrimPrefix(m.point, parent.point))
		if m.parent == id || m.fileSystem != parent.fileSystem || m.root != covered {
			points = append(points, m.point)
		}
	}
	return points
}
