package daemon

import (
	"bytes"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/pkg/raft"
)

func TestSettingsThatContradictLogCauseWarning(t *testing.T) {
	t.Parallel()
	one := []config.Peer{{Name: "n1", Address: "a:1"}}
	two := []config.Peer{one[0], {Name: "n2", Address: "b:1"}}
	moved := []config.Peer{one[0], {Name: "n2", Address: "c:1"}}
	join := []string{"b:1"}
	for name, tc := range map[string]struct {
		logged   []config.Peer
		standby  bool
		restored bool
		cfg      config.Config
		want     string
	}{
		"same single node":       {logged: one},
		"same peers":             {logged: two, cfg: config.Config{Peers: two}},
		"joined":                 {logged: two, cfg: config.Config{Join: join}},
		"grown":                  {logged: two, cfg: config.Config{Peers: one, Join: join}},
		"may grow":               {logged: one, cfg: config.Config{Peers: one, Join: join}},
		"standby by command":     {logged: two, standby: true},
		"restored":               {logged: one, restored: true, cfg: config.Config{Join: join}},
		"tried, then join":       {logged: one, cfg: config.Config{Join: join}, want: "--join is set"},
		"tried, then peers":      {logged: one, cfg: config.Config{Peers: two}, want: "move its data directory aside"},
		"fewer peers":            {logged: two, cfg: config.Config{Peers: one}, want: "--peers differs"},
		"tried, then both":       {logged: one, cfg: config.Config{Peers: two, Join: join}, want: "coordd member add"},
		"other address":          {logged: two, cfg: config.Config{Peers: moved}, want: "member addresses"},
		"other address and join": {logged: two, cfg: config.Config{Peers: moved, Join: join}, want: "member addresses"},
		"standby off":            {logged: two, standby: true, cfg: config.Config{StandbyOff: true}, want: "--standby is false"},
		"sole standby":           {logged: one, cfg: config.Config{Peers: one, Standby: true}, want: "--standby is set"},
	} {
		logged := raft.Configuration{Members: config.StaticMembers(&config.Config{Peers: tc.logged}, "")}
		for i := range logged.Members {
			logged.Members[i].Standby = tc.standby
		}
		var out bytes.Buffer
		d := &Daemon{cfg: tc.cfg, log: hclog.New(&hclog.LoggerOptions{Output: &out, Level: hclog.Warn})}
		d.cfg.Name = "n1"
		d.warnOfStoredState(&logged, config.StaticMembers(&d.cfg, "a:1"), tc.restored)
		if got := out.String(); !strings.Contains(got, tc.want) || (got == "") != (tc.want == "") {
			t.Errorf("%s: warnOfStoredState logged %q, want %q", name, got, tc.want)
		}
	}
}
