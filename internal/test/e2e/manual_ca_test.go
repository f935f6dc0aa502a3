//go:build net

package e2e

import "testing"

// TestManualRotateCA runs each step of the rotation too early, with a member down, and again after
// an interruption. Established connections would hide a mistake, so the test also restarts nodes.
func TestManualRotateCA(t *testing.T) {
	m := newManual(newSite(t, buildBinary(t), "n1", "n2", "n3"), "deploy", "security")
	m.deploy()
	m.must("cp pki/n2.crt expiring.crt")
	const onlyCAIsPublic = `test "$(ssh n2 stat -c %a /etc/coordd/ca.crt /etc/coordd/n2.key | xargs)" = '644 600'`
	m.must(onlyCAIsPublic)
	m.follow("security: Certificate rotation")
	m.must(onlyCAIsPublic)
	m.expectRejected("ssh n2 cat /etc/coordd/n2.crt | cmp - expiring.crt", "differ")

	blocks := m.blocks("security: Rotate the CA")
	for i, file := range []string{"trust.sh", "issue.sh", "finish.sh"} {
		m.write(adminHost+"/root/"+file, blocks[i].text, 0o644)
	}
	const trust, issue, finish = "sh trust.sh", "sh issue.sh", "sh finish.sh"
	m.must("cp pki/ca.crt old.crt")
	expectHeld := m.startHolder()

	expectNoChange := func(step, cause string) {
		t.Helper()
		m.must(`sha256sum "$SITE"/n?/etc/coordd/*.crt "$SITE"/n?/etc/coordd/*.key > installed.sum`)
		m.expectStops(step, cause)
		m.must("sha256sum -c installed.sum")
		expectHeld()
	}
	// The member that was down reconnects to members that are on different sides of the step.
	interruptAndCrash := func(step, host string) {
		t.Helper()
		m.interruptBefore(step, "n2 install")
		m.crash(host)
		expectNoChange(step, host+" is unreachable")
		m.must("ssh " + host + " systemctl start coordd")
		m.expectVoters("n1", "n2", "n3")
	}

	m.crash("n3")
	expectNoChange(trust, "n3 is unreachable")
	m.must("ssh n3 systemctl start coordd")
	m.expectVoters("n1", "n2", "n3")
	interruptAndCrash(trust, "n3")
	expectNoChange(issue, "the CA of new/n1.crt is not trusted by")
	m.must(trust)

	interruptAndCrash(issue, "n1")
	expectNoChange(finish, "n2 still uses a certificate whose CA is not in new/ca.crt")
	// An interruption between two files leaves a certificate without its key.
	m.must("ssh n2 'cp coordd-certificates/n2.crt /etc/coordd/ && systemctl reload coordd'")
	m.eventually("coordd status | grep 'n2 failed to reload its certificates'")
	m.must(issue)

	interruptAndCrash(finish, "n2")
	m.must(finish)
	for _, host := range []string{"n1", "n2", "n3"} {
		m.must("ssh " + host + " systemctl restart coordd")
		m.expectVoters("n1", "n2", "n3")
	}
	expectHeld()
	m.must("coordd pki check --installed\ntest $(grep -c BEGIN pki/ca.crt) = 1")
	m.expectRejected("coordd status --tls-ca old.crt", "not trusted")

	// The next rotation starts from the result of this one.
	m.must("cp pki/ca.crt old.crt")
	m.run(blocks...)
	m.expectRejected("coordd status --tls-ca old.crt", "not trusted")
	expectHeld()
}
