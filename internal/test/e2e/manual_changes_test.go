//go:build net

package e2e

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// TestRoutineChanges runs the manual's routine changes beside holders, contenders and jobs of every
// client, with the shipped timeouts. There are three teams:
//   - billing gets the namespace reports, a new login and a new quota.
//   - shop gets the namespace default, never has default_namespace, and edits its schedules.
//   - app has its password revoked.
func TestRoutineChanges(t *testing.T) {
	t.Run("reload", func(t *testing.T) { testRoutineChanges(t, false) })
	t.Run("restart", func(t *testing.T) { testRoutineChanges(t, true) })
}

// routineChanges is a site with running work.
type routineChanges struct {
	*manual
	work    *workLedger
	restart string // the printed restart of n2; empty to reload

	mu         sync.Mutex
	contenders []*taskGroup
}

var (
	printedRestart = regexp.MustCompile(`(?m)^    coordd member can-stop n2 && .*$`)
	forShop        = strings.NewReplacer("billing", "shop", "reports", "default")
)

func testRoutineChanges(t *testing.T, byRestart bool) {
	s := newSite(t, buildBinary(t), "n1", "n2", "n3")
	s.shippedTimeouts.Store(true)
	c := &routineChanges{manual: newManual(s, "deploy", "quotas", "security", "jobs", "membership"), work: newWorkLedger(t)}
	if byRestart {
		if c.restart = printedRestart.FindString(readRepoFile(t, "docs/deploy.md")); c.restart == "" {
			t.Fatalf("docs/deploy.md has no match of %s, want the command for a restart", printedRestart)
		}
	}
	c.deploy()
	addTeam := c.blocks("quotas: Add a team")
	c.run(addTeam[0], addTeam[0].with(forShop))
	c.awaitLogin("shop")
	c.run(addTeam[1])

	billing, shop := c.login("billing"), c.login("shop")
	billingHolders := c.work.startHolders(billing, "billing", "first")
	shopHolders := c.work.startHolders(shop, "shop", "first")
	appHolders := c.work.startHolders(c.login("app"), "app", "first")
	c.work.await("the holders' locks", func() bool {
		return billingHolders.working() && shopHolders.working() && appHolders.working()
	})
	billingContenders := c.startContenders(billing, "billing")
	shopContenders := c.startContenders(shop, "shop")
	s.reloadHook.Store(new(c.applyChange))

	finishEdits := c.editSchedules(shop, byRestart)
	c.addNamespaces()
	appSuccessors := c.revokePassword(appHolders)
	billingHolders, billingContenders = c.rotatePassword(billing, billingHolders, billingContenders)
	c.work.await("the revoked holders to lose their locks", appHolders.finished)
	c.work.await("the new password's clients to take over", appSuccessors.working)
	finishEdits()
	c.follow("quotas: Change a quota")
	c.must("cp pki/n2.crt expiring.crt")
	c.follow("security: Certificate rotation")
	c.expectRejected("ssh n2 cat /etc/coordd/n2.crt | cmp - expiring.crt", "differ")

	c.follow("membership: Replace a failed node or disk")
	c.expectVoters("n1", "n2", "n3")
	c.eventually("coordd leader transfer n2")
	testenv.Must(t, c.awaitRound())
	c.expectNamespace("shop", "", "shop")
	c.expectNamespace("billing2", "", "billing")
	c.must("coordd quota get --namespace billing -o json | grep " + fmt.Sprint(48<<20))
	for _, g := range []*taskGroup{billingContenders, shopContenders, billingHolders, shopHolders, appSuccessors} {
		g.stop()
	}
	t.Logf("the clients completed %d distinct locks and runs", len(c.work.completed))
}

// with returns the block with other values.
func (b codeBlock) with(r *strings.Replacer) codeBlock {
	b.text = r.Replace(b.text)
	return b
}

func (c *routineChanges) startContenders(l *siteLogin, team string) *taskGroup {
	g := c.work.startContenders(l, team)
	c.work.await("the contenders' first round", g.working)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.contenders = append(c.contenders, g)
	return g
}

// applyChange replaces `systemctl reload`. It returns after a round of the contenders, so that they
// work in every mix of changed and unchanged nodes.
func (c *routineChanges) applyChange(u *systemdUnit) error {
	if c.restart == "" {
		return errors.Join(u.reloadAndWait(), c.awaitRound())
	}
	script := ". ./.environment\n" + strings.ReplaceAll(c.restart, "n2", u.host)
	if out, err := c.command(adminHost, "sh", "-ec", script).CombinedOutput(); err != nil {
		return fmt.Errorf("failed to restart %s: %w: %s", u.host, err, out)
	}
	return c.awaitRound()
}

// reloadAndWait returns once the node has handled the signal.
func (u *systemdUnit) reloadAndWait() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	logged := len(u.proc.Output())
	if err := u.reload(); err != nil {
		return err
	}
	return testenv.Poll("the reload of "+u.host, func() error {
		if !strings.Contains(u.proc.Output()[logged:], "reloaded settings") {
			return errors.New("the log reports no reload")
		}
		return nil
	})
}

func (c *routineChanges) awaitRound() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range c.contenders {
		g.requestRound()
	}
	return testenv.Poll("a round of the contenders", func() error {
		for _, g := range c.contenders {
			if !g.working() && !g.finished() && !c.t.Failed() {
				return errors.New("a contender has not finished")
			}
		}
		return nil
	})
}

// awaitLogin waits until every node has loaded a user.
func (c *routineChanges) awaitLogin(user string) {
	c.t.Helper()
	for host := range c.units {
		c.eventually(fmt.Sprintf(`ssh %s curl -fsS 127.0.0.1:8411/metrics | grep 'user="%s"'`, host, user))
	}
}

// expectNamespace checks the namespace of a user's command with the given flags at every node.
func (c *routineChanges) expectNamespace(user, flags, want string) {
	c.t.Helper()
	for url := range strings.SplitSeq(siteNATSURLs, ",") {
		got := c.must(fmt.Sprintf("COORDD_USER=%[1]s COORDD_PASSWORD=$(cat %[1]s.password) "+
			"coordd lock run probe --nats-url %s %s -- printenv COORDD_NAMESPACE", user, url, flags))
		if got != want+"\n" {
			c.t.Fatalf("lock run %s as %s at %s printed %q, want the namespace %s", flags, user, url, got, want)
		}
	}
}

func (c *routineChanges) addNamespaces() {
	add := c.blocks("security: Add a namespace to a user")[0]
	c.run(add.with(forShop), add)
	c.must("test $(grep -c default_namespace users.yaml) = 0")
	c.expectNamespace("shop", "--namespace default", "default")
	c.expectNamespace("billing", "--namespace reports", "reports")
}

// revokePassword returns clients with the new password that wait for the holders' locks and jobs.
func (c *routineChanges) revokePassword(holders *taskGroup) *taskGroup {
	blocks := c.blocks("security: Revoke a leaked password")
	c.expectRejected("leaked=$(cat app.password)\n"+blocks[1].text+"test $? = 0", "")
	holders.revoked.Store(true)
	blocks[0].text += "test $? = 0\nexport leaked\n"
	c.run(blocks...)
	return c.work.startHolders(c.login("app"), "app", "first")
}

// rotatePassword returns the holders and the contenders of the new login.
func (c *routineChanges) rotatePassword(old *siteLogin, holders, contenders *taskGroup) (_, _ *taskGroup) {
	blocks := c.blocks("security: Rotate a password")
	c.run(blocks[:2]...)
	next := c.login("billing2")
	newHolders := c.work.startHolders(next, "billing", "second")
	newContenders := c.startContenders(next, "billing")
	contenders.stop()
	c.switchHTTPLogin(old, next)

	// The longest pause of these clients is the 5 s between two renewals.
	remove := strings.Replace(blocks[2].text, "idle=90000", "idle=6", 1) + "test $? = 0"
	const inUse = "the user may still be in use"
	c.expectRejected(remove, inUse)
	holders.stop()
	c.work.await("the new login's holders", newHolders.working)
	check, _, _ := strings.Cut(remove, "&&")
	c.eventually(check)
	c.expectRejected(blocks[2].text+"test $? = 0", inUse)
	c.expectRejected("export UNREACHABLE=n2\n"+remove, inUse)
	c.must(remove)
	for range c.units {
		if _, err := old.request(c.t.Context(), "GET", "locks", "Accept", "*/*"); !strings.Contains(fmt.Sprint(err), "DENIED") {
			c.t.Fatalf("a request of the removed user returned %v, want DENIED", err)
		}
	}
	return newHolders, newContenders
}

// switchHTTPLogin checks that a token outlives its login, and that an idempotency key does not.
func (c *routineChanges) switchHTTPLogin(old, next *siteLogin) {
	const path = "locks/switched"
	ctx := c.t.Context()
	granted, err := old.request(ctx, "POST", path, "Idempotency-Key", "k")
	testenv.Must(c.t, err)
	if _, err := next.request(ctx, "POST", path, "Idempotency-Key", "k"); !errors.Is(err, errTaskLocked) {
		c.t.Errorf("a retry with the new login returned %v, want %v", err, errTaskLocked)
	}
	for _, method := range []string{"PUT", "DELETE"} {
		_, err := next.request(ctx, method, path, "Coordd-Token", granted.Token)
		testenv.Must(c.t, err)
	}
}
