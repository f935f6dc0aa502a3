//go:build e2e || net

package e2e

import (
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// release is a published version. Every later version must read its data and its messages.
type release struct {
	version, commit string

	// rejection is the error with which the release rejects a data directory that the working tree
	// has opened. If rejection is empty, the release must open such a directory.
	rejection string

	// tooOld is set if a cluster that has used commands of version 7 must reject the release's nodes.
	tooOld bool

	// unknownFlags are the flags of the production profile that the release does not have.
	unknownFlags []string
}

// releases has one row per release, oldest first.
var releases = []release{
	{
		version: "0.1.0", commit: "cc64396", tooOld: true,
		rejection: "no slot of the sidecar can be read", unknownFlags: []string{"--nats-advertise"},
	},
	{version: "0.2.0", commit: "059e198", tooOld: true},
	{version: "0.3.0", commit: "d2a6e95e"},
}

// releaseOf returns the row of a version in releases.
func releaseOf(version string) release {
	return releases[slices.IndexFunc(releases, func(r release) bool { return r.version == version })]
}

// prebuilt maps a version to the binary that -upgrade.released names for it.
var prebuilt = map[string]string{}

func init() {
	flag.Func("upgrade.released", "`[version=]path` of a release's binary, in place of a build from git history; "+
		"repeatable; the default version is "+releases[0].version, func(value string) error {
		version, path, ok := strings.Cut(value, "=")
		if !ok {
			version, path = releases[0].version, value
		}
		if !slices.ContainsFunc(releases, func(r release) bool { return r.version == version }) {
			return fmt.Errorf("unknown release %q", version)
		}
		prebuilt[version] = path
		return nil
	})
}

// releaseBuilds serializes the builds of releases. With a cold cache, parallel tests would compile
// the same packages several times.
var releaseBuilds sync.Mutex

// binary returns the release's coordd. Because of -trimpath the build does not depend on the
// temporary source directory, and Go's build cache serves later runs.
func (r release) binary(t *testing.T) string {
	t.Helper()
	if path := prebuilt[r.version]; path != "" {
		return path
	}
	releaseBuilds.Lock()
	defer releaseBuilds.Unlock()
	return asShipped(r.export(t)).Build(t)
}

// export returns a directory with the given paths of the release, or with all of its files.
func (r release) export(t *testing.T, paths ...string) string {
	t.Helper()
	archive, source := filepath.Join(t.TempDir(), "source.tar"), t.TempDir()
	args := append([]string{"-C", testenv.Root(t), "archive", "--format=tar", "-o", archive, r.commit}, paths...)
	if out, err := exec.Command("git", args...).CombinedOutput(); err != nil {
		t.Fatalf("export release %s, commit %s: %v\n%s"+
			"In a shallow clone, run `git fetch --unshallow`, or pass -upgrade.released=%[1]s=PATH.",
			r.version, r.commit, err, out)
	}
	testenv.Must(t, system("tar", "-xf", archive, "-C", source))
	return source
}
