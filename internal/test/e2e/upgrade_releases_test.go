//go:build e2e || net

package e2e

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/released"
)

// release is a published version, and its limits in a cluster with the working tree.
type release struct {
	released.Release
	releaseLimits
}

// releaseLimits are the ways in which an old release differs from later ones.
type releaseLimits struct {
	// rejection is the error with which the release rejects a data directory that the working tree
	// has opened. If rejection is empty, the release must open such a directory.
	rejection string

	// unknownFlags are the flags of the production profile that the release does not have.
	unknownFlags []string
}

// limitsOfRelease has a row for each version with limits.
var limitsOfRelease = map[string]releaseLimits{
	"0.1.0": {rejection: "no slot of the sidecar can be read", unknownFlags: []string{"--nats-advertise"}},
}

// firstRelease is the oldest version.
const firstRelease = "0.1.0"

// releasesSince returns the release with the given version, and all later ones.
func releasesSince(version string) (all []release) {
	for _, r := range released.Since(version) {
		all = append(all, release{r, limitsOfRelease[r.Version]})
	}
	return all
}

func releaseOf(version string) release { return releasesSince(version)[0] }

// forEachRelease runs a subtest for the release with the version since, and for each later one.
func forEachRelease(t *testing.T, since string, test func(*testing.T, release)) {
	for _, r := range releasesSince(since) {
		t.Run(r.Version, func(t *testing.T) { test(t, r) })
	}
}

// prebuilt maps a version to the binary that -upgrade.released names for it.
var prebuilt = map[string]string{}

func init() {
	flag.Func("upgrade.released", "`[version=]path` of a release's binary, in place of a build from git history; "+
		"repeatable; the default version is "+firstRelease, func(value string) error {
		version, path, ok := strings.Cut(value, "=")
		if !ok {
			version = firstRelease
			path = value
		}
		if !slices.ContainsFunc(released.All(), func(r released.Release) bool { return r.Version == version }) {
			return fmt.Errorf("unknown release %q", version)
		}
		prebuilt[version] = path
		return nil
	})
}

// binary returns the release's coordd.
func (r release) binary(t *testing.T) string {
	t.Helper()
	path := prebuilt[r.Version]
	if path == "" {
		path = r.Binary(t)
	}
	if !r.AtLeast("0.4.0") {
		unreliableLogins.Store(path, true)
	}
	return path
}
