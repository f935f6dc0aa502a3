//go:build net

package e2e

// The TestManual tests run the code blocks of the deploy, quotas, membership, backup and upgrade
// pages as printed, with TLS and users, on hosts in network and mount namespaces.
//
// These parts differ from a real site:
//   - ssh, scp and systemctl are stand-ins (manual_site_test.go). `make test-systemd` covers the
//     unit under a real systemd.
//   - To tolerate a busy machine, the environment raises the election timeout to 1 s and the CLI's
//     timeout to 1 min.

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// codeBlock is a fenced block of a page.
type codeBlock struct {
	section string // page and heading, as in "deploy: Verify the cluster"
	file    string // from a preceding <!-- file: NAME -->; empty for commands
	text    string
}

var headingOrBlock = regexp.MustCompile("(?ms)^#+ ([^\n]+)$|^(?:<!-- file: (\\S+) -->\n)?```\\w*\n(.*?)^```$")

// manual runs the code blocks of some pages on a site.
type manual struct {
	*site
	pending []codeBlock // not yet run, in page order
}

func newManual(s *site, pages ...string) *manual {
	m := &manual{site: s}
	for _, page := range pages {
		var heading string
		for _, x := range headingOrBlock.FindAllStringSubmatch(readRepoFile(s.t, "docs/"+page+".md"), -1) {
			if x[1] != "" {
				heading = x[1]
			} else {
				m.pending = append(m.pending, codeBlock{section: page + ": " + heading, file: x[2], text: x[3]})
			}
		}
	}
	return m
}

// blocks removes the blocks of a section from the pending ones, and returns them.
func (m *manual) blocks(section string) (found []codeBlock) {
	m.t.Helper()
	m.pending = slices.DeleteFunc(m.pending, func(b codeBlock) bool {
		if b.section == section {
			found = append(found, b)
		}
		return b.section == section
	})
	if len(found) == 0 {
		m.t.Fatalf("section %q has no code blocks", section)
	}
	return found
}

// follow runs the blocks of a section.
func (m *manual) follow(section string) {
	m.t.Helper()
	m.run(m.blocks(section)...)
}

// run saves the blocks that are files, executes the others, and returns the output.
func (m *manual) run(blocks ...codeBlock) (output string) {
	m.t.Helper()
	for _, b := range blocks {
		if b.file != "" {
			m.write(adminHost+"/root/"+b.file, b.text, 0o644)
			continue
		}
		start := time.Now()
		output += m.must(b.text + "test $? = 0") // sh -e ignores a failure within an && list
		m.t.Logf("%s (%.1f s)", b.section, time.Since(start).Seconds())
	}
	return output
}

// must runs a script that has to succeed at the first attempt.
func (m *manual) must(script string) string {
	m.t.Helper()
	out, err := m.shell(script)
	if err != nil {
		m.t.Fatalf("script failed: %v\n%s\noutput:\n%s", err, script, out)
	}
	return out
}

// eventually retries a read-only script until it succeeds.
func (m *manual) eventually(script string) {
	m.t.Helper()
	testenv.Must(m.t, testenv.Poll(script, func() error {
		if out, err := m.shell(script); err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	}))
}

// expectVoters waits until exactly the given members exist, all are voters, and all checks pass.
func (m *manual) expectVoters(names ...string) {
	m.t.Helper()
	script := fmt.Sprintf("coordd member ls -o json > members.json\ncat members.json\n"+
		"test $(grep -o '\"role\"' members.json | wc -l) = %[1]d\n"+
		"test $(grep -o '\"voter\"' members.json | wc -l) = %[1]d\n", len(names))
	for _, name := range names {
		script += fmt.Sprintf("grep -q '\"%s\"' members.json\n", name)
	}
	m.eventually(script + "coordd check cluster")
}

// expectBinary checks that every node runs the given binary.
func (m *manual) expectBinary(binary string) {
	m.t.Helper()
	for _, u := range m.units {
		u.mu.Lock()
		pid := u.proc.PID()
		u.mu.Unlock()
		if err := system("cmp", binary, fmt.Sprintf("/proc/%d/exe", pid)); err != nil {
			m.t.Fatalf("%s does not run the expected binary: %v", u.host, err)
		}
	}
}

// expectAllRun fails if a page has a block that the test has not run.
func (m *manual) expectAllRun() {
	m.t.Helper()
	for _, b := range m.pending {
		m.t.Errorf("section %q has a block that the test did not run:\n%s", b.section, b.text)
	}
}

// deploy follows the deploy page up to a verified cluster.
func (m *manual) deploy() {
	m.t.Helper()
	m.follow("deploy: Create the certificates and users")
	m.follow("deploy: Write the configuration file")
	// Releases before 0.4.0 lack this setting.
	m.must("bin/coordd serve --help | grep -e --metrics-names >/dev/null || sed -i /^metrics-names:/d coordd.yaml")
	m.follow("deploy: Bootstrap the cluster")
	for _, b := range m.blocks("deploy: Verify the cluster") {
		m.eventually(b.text)
	}
	m.blocks("deploy: Use an external NATS cluster") // a fragment for a site with NATS servers
}

// planMembers checks that the dry run of member apply prints the documented plan.
func (m *manual) planMembers() {
	m.t.Helper()
	blocks := m.blocks("membership: Apply a member list")
	m.write(adminHost+"/root/members.yaml", blocks[0].text, 0o644)
	command, plan, _ := strings.Cut(strings.TrimPrefix(blocks[1].text, "$ "), "\n")
	m.write(adminHost+"/root/plan.txt", plan, 0o644)
	m.eventually("coordd leader transfer n1\n" + command + " 2>&1 | diff plan.txt -")
}

var grantedFences = regexp.MustCompile(`(?s)token (\d+)\n.*"fence":"(\d+)"`)

// acquire runs the client commands, which acquire one lock over NATS and one over HTTP. It checks
// that the fencing tokens exceed after, and returns the last one.
func (m *manual) acquire(client []codeBlock, after uint64) uint64 {
	m.t.Helper()
	out := m.run(client...)
	x := grantedFences.FindStringSubmatch(out)
	if x == nil {
		m.t.Fatalf("the output lacks a fencing token from NATS or from HTTP:\n%s", out)
	}
	for _, text := range x[1:] {
		fence, err := strconv.ParseUint(text, 10, 64)
		if err != nil || fence <= after {
			m.t.Fatalf("got fencing token %s, want more than %d", text, after)
		}
		after = fence
	}
	// Release the HTTP lock, which would block the next call until its TTL expires.
	token := regexp.MustCompile(`"token":"([^"]+)"`).FindStringSubmatch(out)
	if token == nil {
		m.t.Fatalf("the HTTP response lacks a token:\n%s", out)
	}
	m.must(m.asApp("10.0.0.2", "DELETE", "locks/invoices") + " -H 'Coordd-Token: " + token[1] + "'")
	return after
}

// asApp returns a curl command for an API request of the application user.
func (*manual) asApp(addr, method, path string) string {
	return fmt.Sprintf(`curl -fsS --cacert pki/ca.crt -u "app:$(cat app.password)" -X %s 'https://%s:8411/api/v1/%s'`,
		method, addr, path)
}

// holdLock acquires a lock that outlasts the test, and returns a check that it is still held.
func (m *manual) holdLock() (expectHeld func()) {
	m.t.Helper()
	m.must(m.asApp("10.0.0.1", "POST", "locks/kept?ttl=1h&owner=first-holder"))
	return func() {
		m.t.Helper()
		for _, addr := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"} {
			m.eventually(m.asApp(addr, "GET", "locks/kept") + " | grep first-holder")
		}
	}
}

// expectRejected checks that a script fails with the given text.
func (m *manual) expectRejected(script, want string) {
	m.t.Helper()
	if out, err := m.shell(script); err == nil || !strings.Contains(out, want) {
		m.t.Fatalf("%s: got error %v, want a failure with %q; output:\n%s", script, err, want, out)
	}
}

// TestManualOperations deploys a cluster, changes its members, restores it from a backup, and
// recovers it from quorum loss.
func TestManualOperations(t *testing.T) {
	m := newManual(newSite(t, buildBinary(t), "n1", "n2", "n3", "n4"), "deploy", "quotas", "membership", "backup")
	m.deploy()
	m.follow("deploy: Set a default quota")
	client := m.blocks("deploy: Connect a client")
	fence := m.acquire(client, 0)
	m.expectRejected("curl -fsS --cacert pki/ca.crt -X POST https://10.0.0.1:8411/api/v1/locks/a", "401")
	expectHeld := m.holdLock()
	if out := m.run(m.blocks("quotas: Add a team")...); !strings.Contains(out, "namespace billing\n") {
		t.Errorf("the new team's lock printed %q, want the namespace billing", out)
	}
	m.follow("quotas: Change a quota")
	m.must("coordd seq create orders\ncoordd id next --format snowflake")

	m.follow("membership: Add a node")
	m.expectVoters("n1", "n2", "n3", "n4")
	m.follow("membership: Remove a node")
	m.expectVoters("n1", "n2", "n3")
	m.follow("membership: Replace a failed node or disk")
	m.expectVoters("n1", "n2", "n3")
	m.planMembers()
	m.blocks("membership: Find the cluster through DNS") // zone records, not commands

	m.follow("backup: Back up a cluster")
	fence = m.acquire(client, fence) // tokens that the backup does not contain
	m.follow("backup: Restore from a backup")
	rejoin, resume := m.blocks("backup: Rejoin the other nodes"), m.blocks("backup: Resume IDs and clients")
	m.run(rejoin...)
	m.expectVoters("n1", "n2", "n3")
	expectHeld()
	m.expectRejected("coordd id next --seq orders --format int", "RESTORED")
	m.run(resume...)
	m.must("coordd id next --format snowflake\ncoordd id timestamp")
	fence = m.acquire(client, fence)

	// The recovery starts from n1's log, so n1 must have every write before the others are lost.
	m.must("coordd leader transfer n1")
	for _, host := range []string{"n2", "n3"} {
		m.units[host].kill()
		m.must("ssh " + host + " rm -r /var/lib/coordd")
	}
	m.follow("backup: Recover from quorum loss")
	m.run(rejoin...)
	m.expectVoters("n1", "n2", "n3")
	expectHeld()
	m.run(resume...)
	m.must(`test "$(coordd id next --seq orders --format int)" = 5001`)
	m.acquire(client, fence)
	m.expectAllRun()
}

// TestManualUpgrade deploys each release that supports a rollback in place, upgrades it, rolls back,
// upgrades again, and finishes.
func TestManualUpgrade(t *testing.T) { forEachRelease(t, "0.2.0", testManualUpgrade) }

func testManualUpgrade(t *testing.T, from release) {
	old := from.binary(t)
	current := buildBinary(t)
	m := newManual(newSite(t, old, "n1", "n2", "n3"), "deploy", "upgrade")
	m.deploy()
	client := m.blocks("deploy: Connect a client")
	fence := m.acquire(client, 0)
	expectHeld := m.holdLock()
	m.expectBinary(old)
	quota := m.blocks("deploy: Set a default quota")
	setQuota := func() {
		for _, b := range quota {
			m.eventually(b.text) // the leader must first learn that all members support quotas
		}
	}
	if from.AtLeast("0.4.0") {
		setQuota()
	}

	m.setBinary(current)
	upgrade, rollback := m.blocks("upgrade: Rolling upgrade"), m.blocks("upgrade: Roll back")
	for _, step := range []struct {
		blocks []codeBlock
		binary string
	}{{upgrade, current}, {rollback, old}, {upgrade, current}} {
		m.run(step.blocks...)
		m.expectBinary(step.binary)
		m.expectVoters("n1", "n2", "n3")
		expectHeld()
	}
	m.run(m.blocks("upgrade: Finish the upgrade")...)
	expectHeld()
	setQuota()
	m.acquire(client, fence)
	m.expectAllRun()
}
