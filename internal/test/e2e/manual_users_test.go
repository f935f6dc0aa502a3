//go:build net

package e2e

import "testing"

// TestManualAddTeamWithFaults adds a team with an unreachable host, a second time, and with an
// invalid users file.
func TestManualAddTeamWithFaults(t *testing.T) {
	m := newManual(newSite(t, buildBinary(t), "n1", "n2", "n3"), "deploy", "quotas", "membership")
	m.deploy()
	blocks := m.blocks("quotas: Add a team")
	m.write(adminHost+"/root/add.sh", blocks[0].text, 0o644)
	const add = "sh add.sh"
	expectInstalled := func(file string, hosts ...string) {
		t.Helper()
		for _, host := range hosts {
			m.must("ssh " + host + " cat /etc/coordd/users.yaml | cmp - " + file)
		}
	}

	m.expectRejected("UNREACHABLE=n2 "+add, "failed to install users.yaml on n2, where")
	m.must("cp users.yaml first.yaml\ncp billing.password first.password")
	expectInstalled("first.yaml", "n1", "n3")

	m.must(add)
	m.must("cmp billing.password first.password")
	expectInstalled("first.yaml", "n1", "n2", "n3")
	m.eventually(blocks[1].text)

	m.must("tail -n 1 first.yaml >> users.yaml")
	m.expectRejected(add, "user billing is listed twice")
	expectInstalled("first.yaml", "n1", "n2", "n3")

	// The invalid file reaches a node without the script.
	const cause = "n2 could not start again with its users file"
	m.must("ssh n2 'cat > /etc/coordd/users.yaml && systemctl reload coordd' < users.yaml")
	m.eventually("coordd status | grep '" + cause + "'")
	m.expectRejected("coordd check cluster", cause)
	m.expectRejected("coordd member can-stop n2 --timeout 3s", cause)
	m.must("coordd member can-stop n1")

	// The error of can-stop names this way to replace the member.
	m.must("cp first.yaml users.yaml\nssh n2 systemctl stop coordd")
	m.follow("membership: Replace a failed node or disk")
	m.expectVoters("n1", "n2", "n3")
}
