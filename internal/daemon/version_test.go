package daemon

import (
	"runtime/debug"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestVersionFromBuildInfo(t *testing.T) {
	t.Parallel()
	const commit = "0123456789abcdef0123456789abcdef01234567"
	vcs := func(modified string) []debug.BuildSetting {
		return []debug.BuildSetting{{Key: "GOOS", Value: "linux"}, {Key: "vcs.revision", Value: commit}, {Key: "vcs.time", Value: "2026-01-02T03:04:05Z"}, {Key: "vcs.modified", Value: modified}}
	}
	for name, c := range map[string]struct {
		main     string
		settings []debug.BuildSetting
		version  string
		src      Source
	}{
		"go build in a checkout":       {"v1.2.4-0.20260102030405-0123456789ab", vcs("false"), "v1.2.4-0.20260102030405-0123456789ab", Source{commit, false, "2026-01-02T03:04:05Z"}},
		"the same with changes":        {"v1.2.3+dirty", vcs("true"), "v1.2.3+dirty", Source{commit, true, "2026-01-02T03:04:05Z"}},
		"go install of a version":      {"v1.2.3", nil, "v1.2.3", Source{}},
		"go install of a commit":       {"v0.0.0-20260102030405-0123456789ab", nil, "v0.0.0-20260102030405-0123456789ab", Source{Revision: "0123456789ab"}},
		"of one behind a prerelease":   {"v1.3.0-rc.1.0.20260102030405-0123456789ab", nil, "v1.3.0-rc.1.0.20260102030405-0123456789ab", Source{Revision: "0123456789ab"}},
		"go run":                       {"(devel)", nil, "dev", Source{}},
		"a build that records nothing": {"", nil, "dev", Source{}},
	} {
		version, src := readBuild(&debug.BuildInfo{Main: debug.Module{Version: c.main}, Settings: c.settings})
		if version != c.version || src != c.src {
			t.Errorf("%s: %q %+v, want %q %+v", name, version, src, c.version, c.src)
		}
	}
}

func TestVersionOfEmbeddedNodeIsThatOfDependency(t *testing.T) {
	t.Parallel()
	for want, dep := range map[string]*debug.Module{
		"v0.3.0": {Path: modulePath, Version: "v0.3.0"},
		"dev":    {Path: modulePath, Version: "v0.3.0", Replace: &debug.Module{Path: "../..", Version: "(devel)"}},
	} {
		version, src := readBuild(&debug.BuildInfo{Main: debug.Module{Path: "example.com/app", Version: "v7.0.0"},
			Deps: []*debug.Module{dep}, Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: "0123456789ab"}}})
		if version != want || src != (Source{}) {
			t.Errorf("got %q %+v, want %q without a revision", version, src, want)
		}
	}
}

func TestOnlyReachableDevelopmentSystemWarns(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		system, address string
		warns           bool
	}{
		{"linux", "192.0.2.1:8410", false},
		{"darwin", "127.0.0.1:8410", false},
		{"darwin", "192.0.2.1:8410", true},
	} {
		var log strings.Builder
		warnAboutSystem(hclog.New(&hclog.LoggerOptions{Output: &log}), c.system, c.address)
		if got := strings.Contains(log.String(), "use Linux in production"); got != c.warns {
			t.Errorf("start on %s at %s logged %q, want a warning: %v", c.system, c.address, log.String(), c.warns)
		}
	}
}
