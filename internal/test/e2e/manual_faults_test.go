//go:build net

package e2e

// These tests run each procedure of the manual with a member down, and again after an interruption.
// A procedure must complete, or stop before any harm with a message that names the cause.

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// newFaultManual deploys a cluster. The data directories of n1 and n2 are mount points, and that of
// n3 is the link that DynamicUser= leaves.
func newFaultManual(t *testing.T, binary string, nodes ...string) *manual {
	t.Helper()
	m := newManual(newSite(t, binary, nodes...), "deploy", "membership", "backup", "upgrade")
	m.must(`mkdir -p "$SITE"/n1/disk/lost+found "$SITE"/n2/disk/lost+found
ssh n3 'mkdir -p /var/lib/private/coordd && ln -s private/coordd /var/lib/coordd'`)
	m.deploy()
	return m
}

// procedure returns a command that runs the blocks of a section as if they were pasted into a
// terminal, which continues after a failed line.
func (m *manual) procedure(section string) string {
	m.t.Helper()
	var script strings.Builder
	for _, b := range m.blocks(section) {
		script.WriteString(b.text)
	}
	file := strings.ReplaceAll(section, " ", "-") + ".sh"
	m.write(adminHost+"/root/"+file, script.String(), 0o644)
	return "sh " + file
}

// interruptBefore kills a procedure at the first ssh command whose arguments match pattern.
func (m *manual) interruptBefore(procedure, pattern string) {
	m.t.Helper()
	m.expectRejected("INTERRUPT='"+pattern+"' "+procedure, "interrupted before ssh")
}

// interruptWithin kills each process of a procedure that reaches the nth call of a system call.
func (m *manual) interruptWithin(procedure, call, nth string) {
	m.t.Helper()
	// The procedure's last line may succeed, so only the trace shows the interruption.
	m.must("strace -f -o trace -e trace=" + call + " -e inject=" + call + ":signal=KILL:when=" + nth + " " + procedure +
		" || true\ngrep 'killed by SIGKILL' trace")
}

// expectStops checks that a procedure fails with the given cause, and stops or restarts no node.
func (m *manual) expectStops(procedure, cause string) {
	m.t.Helper()
	before := m.runningNodes()
	m.expectRejected("COORDD_TIMEOUT=10s "+procedure, cause)
	if after := m.runningNodes(); !maps.Equal(before, after) {
		m.t.Fatalf("%s: got node processes %v, want %v", procedure, after, before)
	}
}

// runningNodes returns the process IDs by host.
func (m *manual) runningNodes() map[string]int {
	pids := make(map[string]int)
	for host, u := range m.units {
		u.mu.Lock()
		if u.proc != nil && u.proc.Running() {
			pids[host] = u.proc.PID()
		}
		u.mu.Unlock()
	}
	return pids
}

// crash kills a node, and waits until the other nodes commit writes.
func (m *manual) crash(host string) {
	m.t.Helper()
	m.units[host].kill()
	m.must("coordd lock run probe -- true")
}

// startHolder starts a client that renews a lock, and that exits if it loses the lock. The returned
// function checks that the client is still the holder, and that the cluster commits writes.
func (m *manual) startHolder() (expectHeld func()) {
	m.t.Helper()
	holder := testenv.Start(m.t, m.command(adminHost, "sh", "-ec", `. ./.environment
export COORDD_USER=app COORDD_PASSWORD=$(cat app.password)
exec coordd lock run renewed --ttl 20s -- sh -c 'echo $COORDD_FENCE > renewed.fence; exec sleep 3600'`))
	testenv.Eventually(m.t, "the holder's lock", func() bool {
		info, err := os.Stat(filepath.Join(m.dir, adminHost, "root/renewed.fence"))
		return err == nil && info.Size() > 0
	})
	return func() {
		m.t.Helper()
		m.must(`coordd lock run probe -- true
coordd lock get renewed -o json | grep "\"fence\":\"$(cat renewed.fence)\""`)
		if !holder.Running() {
			m.t.Fatalf("the holder exited with code %d, want a running holder", holder.ExitCode())
		}
	}
}

func TestManualUpgradeWithFaults(t *testing.T) {
	forEachRelease(t, "0.3.0", testManualUpgradeWithFaults)
}

func testManualUpgradeWithFaults(t *testing.T, from release) {
	old := from.binary(t)
	current := buildBinary(t)
	m := newFaultManual(t, old, "n1", "n2", "n3")
	upgrade := m.procedure("upgrade: Rolling upgrade")
	rollback := m.procedure("upgrade: Roll back")
	expectHeld := m.startHolder()
	m.setBinary(current)

	m.crash("n2")
	const cause = "cannot stop n1: the cluster would lose its quorum, because n2 is unreachable"
	m.expectStops(upgrade, cause)
	m.expectStops(rollback, cause)
	expectHeld()
	m.must("ssh n2 systemctl start coordd")

	m.interruptBefore(upgrade, "n2 *restart")
	m.must("sha256sum before-upgrade*.snap > backups.sum")
	m.must(upgrade)
	m.must("sha256sum -c backups.sum")
	m.expectBinary(current)
	expectHeld()

	m.must("ssh n2 mv coordd.old elsewhere")
	m.expectStops(rollback, "coordd.old")
	m.must("ssh n2 mv elsewhere coordd.old")

	// The second run has kept the old binaries.
	m.interruptBefore(rollback, "n2 *restart")
	m.must(rollback)
	m.expectBinary(old)

	// The upgrade completes if it starts with the node that is down.
	m.crash("n3")
	m.must("sed -i 's/n1 n2 n3/n3 n1 n2/' " + strings.TrimPrefix(upgrade, "sh "))
	m.must(upgrade)
	m.expectBinary(current)
	m.expectVoters("n1", "n2", "n3")
	expectHeld()

	m.follow("upgrade: Finish the upgrade")
	m.expectStops(rollback, "the upgrade is finished")
	expectHeld()

	// The steps of "Roll back after the finish".
	m.must(`cp "$(ls before-upgrade*.snap | head -n 1)" backup.snap`)
	m.setBinary(old)
	if !from.AtLeast("0.4.0") {
		m.must("ssh n1 rmdir /var/lib/coordd/lost+found")
	}
	restore := m.blocks("backup: Restore from a backup")
	restore[0].text = strings.Replace(restore[0].text, "snapshot restore", "snapshot restore --domain 40000", 1)
	m.run(restore...)
	m.follow("backup: Rejoin the other nodes")
	m.expectBinary(old)
	m.expectVoters("n1", "n2", "n3")
}

func TestManualScaleWithFaults(t *testing.T) {
	m := newFaultManual(t, buildBinary(t), "n1", "n2", "n3", "n4")
	add := m.procedure("membership: Add a node")
	remove := m.procedure("membership: Remove a node")
	expectHeld := m.startHolder()

	m.crash("n1") // the first join address
	m.must(add)
	expectHeld()
	m.must(remove)
	expectHeld()
	m.must("ssh n1 systemctl start coordd\ndeploy/systemd/clear-node.sh n4 removed")
	m.expectVoters("n1", "n2", "n3")

	m.interruptBefore(add, "n4 sh")
	m.interruptBefore(add, "n4 systemctl start")
	m.must(add)
	m.must(add) // as after an interruption of the wait for the node
	m.expectVoters("n1", "n2", "n3", "n4")

	// With three voters and one down, the quorum needs n4.
	m.must("coordd member remove n3\nssh n3 systemctl stop coordd")
	m.crash("n2")
	m.expectStops(remove, "start, replace or remove n2 first")
	expectHeld()
	m.must("ssh n2 systemctl start coordd")
	m.expectVoters("n1", "n2", "n4")

	m.interruptBefore(remove, "n4 systemctl disable")
	m.expectStops(remove, `member "n4" not found`)
	m.must("ssh n4 systemctl disable --now coordd")
	m.expectVoters("n1", "n2")
	expectHeld()
}

func TestManualReplaceWithFaults(t *testing.T) {
	m := newFaultManual(t, buildBinary(t), "n1", "n2", "n3")
	replace := m.procedure("membership: Replace a failed node or disk")
	expectHeld := m.startHolder()

	m.crash("n3")
	m.expectStops(replace, "cannot stop n2: the cluster would lose its quorum, because n3 is unreachable")
	expectHeld()
	m.must("ssh n3 systemctl start coordd")

	m.crash("n2")
	m.must(replace)
	m.expectVoters("n1", "n2", "n3")

	m.interruptWithin(replace, "renameat2", "2") // a part of the data has moved
	m.interruptBefore(replace, "n2 systemctl start")
	expectHeld()
	m.must(replace)
	m.expectVoters("n1", "n2", "n3")
	expectHeld()
}

func TestManualBackupAndRestoreWithFaults(t *testing.T) {
	m := newFaultManual(t, buildBinary(t), "n1", "n2", "n3")
	backup := m.procedure("backup: Back up a cluster")
	restore := m.procedure("backup: Restore from a backup")
	rejoin := m.procedure("backup: Rejoin the other nodes")
	expectHeld := m.startHolder()
	expectRestored := m.holdLock()

	m.crash("n3")
	m.must(backup)
	m.must("cp backup.snap first.snap")
	expectHeld()
	m.interruptWithin(backup, "fsync", "1")
	m.must("cmp backup.snap first.snap")
	m.must(backup)
	m.expectRejected("cmp backup.snap first.snap", "differ")

	m.must("mv backup.snap intact.snap\nhead -c -1 intact.snap > backup.snap")
	m.expectStops(restore, "backup.snap")
	m.must("mv intact.snap backup.snap")
	m.expectStops("UNREACHABLE=n3 "+restore, "connect to host n3")
	expectHeld()

	m.interruptWithin(restore, "renameat2", "2") // a part of n1's data has moved
	m.interruptBefore(restore, "n3 sh")
	m.interruptWithin(restore, "fsync", "1") // in `snapshot restore`
	m.must(restore)
	m.interruptBefore(rejoin, "n3 sh")
	m.must("coordd lock run job --once=restored -- true")

	// Starting over must not discard the new cluster.
	m.expectStops(restore, "n1 was already cleared")
	m.must(rejoin)
	m.expectVoters("n1", "n2", "n3")
	m.must("coordd lock run job --once=restored -- false")
	m.must("for i in 1 2 3; do ssh n$i test -s /var/lib/coordd.before-$(cksum < backup.snap | cut -d ' ' -f 1)/journal; done")
	expectRestored()
}
