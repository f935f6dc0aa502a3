package main

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const (
	// packageSources holds nfpm's configuration and the files that only packages contain.
	packageSources = "deploy/packages"
	maintainer     = "coordd maintainers <coordd@users.noreply.github.com>"
)

var (
	// describePattern matches the output of `git describe --dirty` at or after a release tag.
	describePattern = regexp.MustCompile(`^v?(\d+\.\d+\.\d+)(?:-(rc\.\d+))?(?:-(\d+)-(g[0-9a-f]+))?(-dirty)?$`)
	// separators matches the characters that are replaced in a package version.
	separators = regexp.MustCompile(`[^0-9A-Za-z]+`)
)

// packageVersion converts the output of `git describe` to a version that dpkg and RPM both sort in
// the order of the history. Neither accepts a hyphen there, and both sort ~ before the release.
//
// If no tag precedes the commit, the result is a prerelease of next, the number in the file
// VERSION, and is ordered by the number of commits.
func packageVersion(describe, next string, commits int) string {
	m := describePattern.FindStringSubmatch(describe)
	if m == nil {
		next, _, _ = strings.Cut(next, "-")
		return strings.TrimRight(fmt.Sprintf("%s~dev.%d.g%s", next, commits,
			separators.ReplaceAllString(describe, ".")), ".")
	}
	version := m[1]
	candidate := m[2]
	distance := m[3]
	commit := m[4]
	dirty := m[5] != ""
	if candidate != "" {
		version += "~" + candidate
	}
	if distance != "" {
		version += "+" + distance + "." + commit
	} else if dirty {
		version += "+0"
	}
	if dirty {
		version += ".dirty"
	}
	return version
}

// A packager builds Debian and RPM packages with nfpm.
type packager struct {
	nfpm    string // path of the executable
	version string
}

func newPackager(nfpm, describe string) (*packager, error) {
	next, err := os.ReadFile("VERSION")
	if err != nil {
		return nil, err
	}
	// A source archive has no history, and counts as zero commits.
	count, _ := output("git", "rev-list", "--count", "HEAD")
	commits, _ := strconv.Atoi(strings.TrimSpace(count))
	return &packager{nfpm, packageVersion(describe, strings.TrimSpace(string(next)), commits)}, nil
}

// build returns the .deb and the .rpm for the contents of an archive.
func (p *packager) build(arch string, at time.Time, contents []file) ([]file, error) {
	staged, err := p.layout(at, contents)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "coordd-package-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if err := stage(dir, at, staged); err != nil {
		return nil, err
	}
	// GitHub renames release assets that contain ~, which would invalidate SHA256SUMS.
	version := strings.ReplaceAll(p.version, "~", "-")
	rpmArch := cmp.Or(map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[arch], arch)
	packages := []file{
		{name: fmt.Sprintf("coordd_%s-1_%s.deb", version, arch)},
		{name: fmt.Sprintf("coordd-%s-1.%s.rpm", version, rpmArch)},
	}
	for i, f := range packages {
		cmd := exec.Command(p.nfpm, "package", "--config", "nfpm.yaml", "--target", f.name)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "ARCH="+arch, "VERSION="+p.version, "MAINTAINER="+maintainer,
			"SOURCE_DATE_EPOCH="+strconv.FormatInt(at.Unix(), 10))
		if out, err := cmd.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("nfpm failed to build %s: %w\n%s", f.name, err, out)
		}
		if packages[i].data, err = os.ReadFile(filepath.Join(dir, f.name)); err != nil {
			return nil, err
		}
	}
	return packages, nil
}

// layout returns the files that nfpm.yaml refers to.
func (p *packager) layout(at time.Time, contents []file) ([]file, error) {
	var staged files
	if err := staged.Set(".=" + packageSources); err != nil {
		return nil, err
	}
	changelog := fmt.Sprintf(
		"coordd (%s-1) unstable; urgency=medium\n\n  * See CHANGELOG.md in this directory.\n\n -- %s  %s\n",
		p.version, maintainer, at.Format(time.RFC1123Z))
	staged = append(staged, compress(file{name: "changelog.Debian", data: []byte(changelog), mode: 0o644}))
	for _, f := range contents {
		switch {
		case f.name == "coordd", strings.HasPrefix(f.name, "completions/"):
		case strings.HasPrefix(f.name, "man/"):
			f = compress(f)
		case f.name == "systemd/coordd.service":
			// The unit in the repository serves manual installations, which use /usr/local.
			const manual, packaged = "\nExecStart=/usr/local/bin/coordd ", "\nExecStart=/usr/bin/coordd "
			if !bytes.Contains(f.data, []byte(manual)) {
				return nil, fmt.Errorf("%s lacks %q", f.from, manual)
			}
			f.data = bytes.ReplaceAll(f.data, []byte(manual), []byte(packaged))
			fallthrough
		default:
			f.name = "doc/" + f.name
		}
		staged = append(staged, f)
	}
	return staged, nil
}

// compress is like `gzip -9n`, which Debian requires for man pages and changelogs.
func compress(f file) file {
	// The level is valid, and writes to a buffer cannot fail.
	var out bytes.Buffer
	w, _ := gzip.NewWriterLevel(&out, gzip.BestCompression)
	w.Write(f.data)
	w.Close()
	return file{name: f.name + ".gz", data: out.Bytes(), mode: f.mode}
}

// stage writes files below dir. nfpm copies their modes and times into the package, so these must
// not depend on the umask or the clock.
func stage(dir string, at time.Time, staged []file) error {
	for _, f := range staged {
		name, mode := filepath.Join(dir, f.name), fs.FileMode(f.mode)
		err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, f.data, mode), os.Chmod(name, mode))
		if err != nil {
			return err
		}
	}
	return filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			err = os.Chmod(name, 0o755)
		}
		return errors.Join(err, os.Chtimes(name, at, at))
	})
}
