package daemon

import (
	"slices"
	"strings"

	"github.com/coordd/coordd/pkg/raft"
)

// warnOfOtherMembers logs once if the members or addresses in the log differ from the settings. The
// log takes precedence, because the cluster agreed on it and the settings apply only at bootstrap.
// The node tries both sets of addresses while no leader is known. A single node may change its
// address on every start.
func (d *Daemon) warnOfOtherMembers(static []raft.Member) {
	logged, ok := d.storedConfig()
	if !ok {
		return
	}
	if len(d.cfg.Join) > 0 {
		d.log.Info("data directory is already initialized; --join is used only to discover peers",
			"members", memberList(logged.Members, true))
		return
	}
	if len(d.cfg.Peers) == 0 && len(logged.Members) > 1 {
		return // bootstrapped as a single node, and other members joined
	}
	withAddress := len(d.cfg.Peers) > 0
	inLog, inSettings := memberList(logged.Members, withAddress), memberList(static, withAddress)
	switch {
	case memberList(logged.Members, false) != memberList(static, false):
		d.log.Warn("--peers differs from the members in the log; using the log", "log", inLog, "peers", inSettings)
	case inLog != inSettings:
		d.log.Info("member addresses in --peers differ from the log; trying both until the log is updated",
			"log", inLog, "peers", inSettings)
	}
}

// storedConfig returns the latest configuration in the data directory, and whether one exists.
func (d *Daemon) storedConfig() (raft.Configuration, bool) {
	if entry := d.store.State().Config; entry != nil {
		c, err := raft.DecodeConfiguration(entry.Data)
		return c, err == nil // the Raft core reports a corrupt entry in more detail
	}
	if list := d.snaps.List(); len(list) > 0 {
		return list[0].Meta.Config, true
	}
	return raft.Configuration{}, false
}

// memberList formats members in the syntax of --peers, sorted by name.
func memberList(ms []raft.Member, withAddress bool) string {
	var out []string
	for _, m := range ms {
		text := m.Name
		if withAddress {
			text += "=" + m.Address
		}
		out = append(out, text)
	}
	slices.Sort(out)
	return strings.Join(out, ",")
}
