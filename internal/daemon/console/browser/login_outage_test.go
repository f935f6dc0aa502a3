package browser

import (
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// TestConsoleLoginWithoutQuorum logs in to the last node of three, before and after its restart.
func TestConsoleLoginWithoutQuorum(t *testing.T) {
	const token = "0123456789abcdef"
	p := testenv.Production(t)
	app := p.AddApp(t, "billing")
	c := startNodes(t, p, 3, "--console-token-file", secretFile(t, token))
	survivor := c.leaderFirst()[0]
	holder := c.connect(t, c.NATSURLs(), app, client.WithNamespace("billing"), client.WithTTL(10*time.Minute))
	// A node stores the commit index of one write with the next write.
	for _, name := range []string{"invoices", "second", "third"} {
		_, err := holder.Lock(t.Context(), name)
		testenv.Must(t, err)
	}
	for _, n := range c.Members {
		if n != survivor {
			c.fail(syscall.SIGKILL, n)
		}
	}

	checkLogins := func(t *testing.T, banner string) {
		b := open(t, survivor.HTTPURL)
		b.shows("#members h1", "No quorum")
		b.click("#who button", "Log in")
		b.press(app.Name + kb.Tab + "wrong" + kb.Enter)
		b.shows("dialog:open .refused", "Invalid credentials")
		b.click("dialog:open button", "Cancel")
		b.logIn(app.Name, app.Password)
		b.shows("#view tbody", "invoices")
		b.shows("#view .old", banner)
		b.shows("#members", "Locks cannot be acquired or renewed")
		b.shows("#members", "status: true")

		reader := open(t, survivor.HTTPURL)
		reader.click("#who button", "Log in")
		reader.press(kb.Tab + kb.Tab + token + kb.Enter)
		for _, b := range []*tab{reader, openAs(t, p.Operator, survivor.HTTPURL)} {
			b.shows("#members", "No quorum: 1/3 nodes up, 2 needed")
			b.shows("#members", "connection refused")
			b.shows("#view tbody", "invoices")
			b.shows("#view .old", banner)
		}
	}
	t.Run("running", func(t *testing.T) { checkLogins(t, "Last known state") })

	c.fail(syscall.SIGKILL, survivor)
	c.resume(survivor)
	awaitAPI(t, survivor.Node)
	t.Run("restarted", func(t *testing.T) { checkLogins(t, "no leader since it started") })
	c.resume(c.Members...) // the holder would otherwise wait for its timeout when it closes
}

// TestConsoleOnNodeWithoutData covers a node that lost its disk while all other members are down.
func TestConsoleOnNodeWithoutData(t *testing.T) {
	p := testenv.Production(t)
	addresses := testenv.Addresses(t, 5)
	n := testenv.Node{Name: "n2", DataDir: t.TempDir(), Peer: addresses[0], NATS: addresses[1], HTTP: addresses[2]}
	n.Route = addresses[3]
	flags, err := p.Flags(n)
	testenv.Must(t, err)
	testenv.Start(t, n.Command(testenv.Binary(t), append(flags, "--join", addresses[4])...))
	awaitAPI(t, n)

	b := openAs(t, p.Operator, p.HTTPURL(n.HTTP))
	b.shows("#members h1", "this node has not joined a cluster")
	b.shows("#members", "join request sent to "+addresses[4])
	b.shows("#totals", "this node has no data")
	b.shows("#view", "No leader is available")
}

// awaitAPI waits for a node that cannot become ready.
func awaitAPI(t *testing.T, n testenv.Node) {
	t.Helper()
	testenv.Eventually(t, n.Name+" to serve the API", func() bool {
		code, _ := testenv.Get("http://" + n.HTTP + "/api/v1/health")
		return code == 200
	})
}
