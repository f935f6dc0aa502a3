package daemon

import (
	"slices"
	"strings"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/pkg/raft"
)

// warnOfStoredState logs the settings that contradict the configuration in the log. The log takes
// precedence, because the cluster agreed on it and the settings apply only at bootstrap.
func (d *Daemon) warnOfStoredState(logged *raft.Configuration, static []raft.Member, restored bool) {
	d.warnOfOtherMembers(logged.Members, static, restored)
	d.warnOfOtherAddresses(logged.Members, static)
	self, _ := logged.Member(config.MemberID(d.cfg.Cluster, d.cfg.Name))
	switch {
	case d.cfg.StandbyOff && self.Standby:
		d.log.Warn("--standby is false, but the log records this member as a standby; using the log: " +
			"run `coordd member standby " + d.cfg.Name + " --off` to change the role")
	case d.cfg.Standby && self.ID != 0 && len(logged.Members) == 1:
		d.log.Warn("--standby is set, but the log has no other member that could become the leader")
	}
}

func (d *Daemon) warnOfOtherMembers(logged, static []raft.Member, restored bool) {
	withAddress := len(d.cfg.Peers) > 0
	inLog := memberList(logged, withAddress)
	switch {
	case len(logged) == 1 && len(static) == 0 && !restored: // a restored node waits for the others to join it
		d.log.Warn("--join is set, but the data directory holds a cluster with a single member; using the log: "+
			"if this node is meant to join another cluster, stop it, and move its data directory aside",
			"log", inLog, "data_dir", d.cfg.DataDir)
	case len(d.cfg.Join) > 0 && (len(logged) > 1 || len(static) <= 1):
		// With --join, --peers keeps the bootstrap members for the life of the cluster.
		d.log.Info("data directory is already initialized; --join is used only to discover peers",
			"members", memberList(logged, true))
	case len(d.cfg.Peers) == 0 && len(logged) > 1: // bootstrapped as a single node, and other members joined
	case len(logged) == 1 && len(static) > 1:
		d.log.Warn("--peers differs from the members in the log; using the log, in which this node is the only "+
			"member: to keep this cluster, run `coordd member add NAME --address HOST:PORT` for each other node; "+
			"to bootstrap a new one, stop this node, and move its data directory aside",
			"log", inLog, "peers", memberList(static, withAddress), "data_dir", d.cfg.DataDir)
	case memberList(logged, false) != memberList(static, false):
		d.log.Warn("--peers differs from the members in the log; using the log",
			"log", inLog, "peers", memberList(static, withAddress))
	}
}

// warnOfOtherAddresses ignores this node's own address, which the node announces to the leader.
func (d *Daemon) warnOfOtherAddresses(logged, static []raft.Member) {
	moved := func(m raft.Member) bool {
		i := slices.IndexFunc(logged, func(l raft.Member) bool { return l.ID == m.ID })
		return i >= 0 && m.Name != d.cfg.Name && logged[i].Address != m.Address
	}
	if slices.ContainsFunc(static, moved) {
		d.log.Warn("member addresses in --peers differ from the log; trying both until the log is updated",
			"log", memberList(logged, true), "peers", memberList(static, true))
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
