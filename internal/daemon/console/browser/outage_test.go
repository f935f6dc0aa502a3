package browser

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// TestConsoleReconnectsAfterNodeRestart kills the node that serves the console and transfers
// leadership. The console must report the disconnection and recover without a reload.
func TestConsoleReconnectsAfterNodeRestart(t *testing.T) {
	c := startCluster(t)
	holder := c.client(client.WithOwner("holder"))
	lock := func(name string) {
		t.Helper()
		if _, err := holder.Lock(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	lock("before")
	b := openAs(t, c.Profile.Operator, c.Members[0].HTTPURL)
	b.shows("#view tbody", "before")
	b.shows("#members", "Healthy: 3/3 nodes up")
	eval[bool](b, `window.same = true`)
	c.fail(syscall.SIGKILL, c.Members[0])
	b.shows("#cut-off", "has been unreachable since")
	b.shows("#cut-off a", "n2")
	b.holds(`[...document.querySelectorAll('#cut-off a')].some(a => a.origin === ` + quoted(c.Members[1].HTTPURL) + `)`)
	b.shows("#view tbody", "before") // the last known data stays visible
	lock("meanwhile")
	c.resume(c.Members[0])
	b.shows("#view tbody", "meanwhile")
	b.holds(`document.getElementById('cut-off').innerText === ''`)
	operator := c.operator()
	var next string
	testenv.Must(t, testenv.Poll("the page to show the leader", func() error {
		var leader string
		leader, next = roles(t, operator)
		if shown := b.text("#members .disclosure"); leader == "" || !strings.Contains(shown, "leader "+leader) {
			return fmt.Errorf("%q, not %q", shown, leader)
		}
		return nil
	}))
	// A node that has just started may not be ready to lead.
	testenv.Must(t, testenv.Poll(next+" to lead", func() error {
		_, err := operator.Operator().TransferLeadership(t.Context(), next)
		return err
	}))
	b.shows("#said", next+" is now the leader")
	lock("after")
	b.shows("#view tbody", "after")
	b.holds(`window.same === true`)
}

// roles returns the names of the leader and of one follower.
func roles(t *testing.T, cl *client.Client) (leader, other string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	members, err := cl.Operator().Members(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range members.GetMembers() {
		if m.GetLeader() {
			leader = m.GetName()
		} else {
			other = m.GetName()
		}
	}
	return leader, other
}

// TestConsoleLogin logs in to a node that requires authentication.
func TestConsoleLogin(t *testing.T) {
	c := startWithLogins(t, testenv.DefaultProfile(t))
	stuck := c.clientAs("worker", "wörk", client.WithOwner("stuck"))
	if _, err := stuck.Lock(t.Context(), "jobs"); err != nil {
		t.Fatal(err)
	}
	b := open(t, c.Members[0].HTTPURL+"/#/locks/jobs")
	as := func(name, password, token string) {
		t.Helper()
		b.click("#who button", "Log in")
		for field, text := range map[string]string{"name": name, "password": password, "token": token} {
			eval[bool](b, `document.querySelector('dialog:open [name=`+field+`]').focus() === undefined && document.activeElement.select() === undefined`)
			b.press(text)
		}
		b.click("dialog:open button", "Log in")
	}
	b.shows("#view", "Authentication required")
	b.leadsWith("? Login required", "icon-unknown.svg", "Log in to see this cluster")
	b.click("#members button", "Log in")
	b.press("worker" + kb.Tab + "wörk" + kb.Enter)
	b.shows("#members h1", "Quorum available")
	b.logOut()
	as("worker", "wrong", "")
	b.shows("dialog:open .refused", "Invalid credentials")
	b.click("dialog:open button", "Cancel")
	as("worker", "wörk", "")
	b.shows(".holders", "stuck")
	b.shows("#members", "status: true")
	force := func(reason string) {
		t.Helper()
		b.click("button.danger", "Force")
		b.press(reason)
		b.click("dialog:open button", "Force release")
	}
	force("worker tries")
	b.shows("dialog:open .refused", "operator")
	b.click("dialog:open button", "Cancel")
	b.logOut()
	b.shows("#view", "Authentication required")
	as("", "", "token-of-those-who-read")
	b.shows(".holders", "stuck")
	b.shows("#members", "1/1 nodes up")
	b.logOut()
	as("chief", "boss", "")
	b.shows("#members", "1/1 nodes up")
	force("chief does")
	b.shows(".timeline", "chief does")
	b.holds(`!/boss|chief|token/.test(location.href) && localStorage.length === 0 && document.cookie === ''`)
}
