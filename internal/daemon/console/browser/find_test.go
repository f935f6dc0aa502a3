package browser

import (
	"testing"

	"github.com/chromedp/chromedp/kb"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// TestFind uses one cluster, with a namespace for each way to find something.
func TestFind(t *testing.T) {
	runSites(t, map[string]func(*site){
		"substring": findSubstring, "partial": findPartial, "old-leader": findOnOldLeader, "session": findSession, "chooser": findNamespace, "dots": findDots,
	}, map[string][]string{"chooser": {"chooser-next"}})
}

func findSubstring(s *site) {
	s.lock("Billing-EU", "orders/Invoice-7")
	s.lock("export", "orders/refund-8")
	s.wait("late", "orders/refund-8")
	for _, name := range []string{"Invoice-numbers", "tickets"} {
		_, err := s.client("setup").Sequence(s.Context(), name)
		testenv.Must(s.T, err)
	}
	b := s.open("locks")
	b.shows("#totals", "2 locks")
	b.shows("#totals", "2 holders")
	b.shows("#totals", "1 waiter")
	only := func(text string) {
		b.shows("#view .pager", "1 total")
		b.shows("#view tbody", text)
	}
	b.press("/INVOICE")
	only("orders/Invoice-7")
	for at, want := range map[string]string{"sessions?find=ing-eu": "Billing-EU", "sequences?find=E-NUM": "Invoice-numbers"} {
		eval[string](b, `location.hash = `+quoted("#/"+at+"&namespace="+s.ns))
		only(want)
	}
}

// interceptSearch answers the page's search requests with a function of the URL. If the function
// returns nothing, the request goes to the node without its page token.
func interceptSearch(b *tab, respond string) {
	eval[bool](b, `(real => { window.fetch = (url, options) => {
		const u = new URL(url, location.href), response = u.searchParams.has('contains') && (`+respond+`)(u)
		u.searchParams.delete('page')
		return response ? Promise.resolve(response) : real(u, options)
	}; return true })(window.fetch)`)
}

// findPartial simulates a search whose first seven pages are empty.
func findPartial(s *site) {
	s.lock("worker", "needle")
	b := s.open("locks")
	b.shows("#view tbody", "needle")
	interceptSearch(b, `u => (n => n < 7 && Response.json({locks: [], next_page_token: String(n + 1)}))(Number(u.searchParams.get('page')))`)
	b.press("/eed")
	b.shows("#view .note", "Partial search: no matches so far")
	b.holds(`!document.querySelector('#view .empty')`)
	b.click("#view .note a", "Continue")
	b.shows("#view tbody", "needle")
	b.holds(`!document.querySelector('#view .note')`)
}

func findOnOldLeader(s *site) {
	s.lock("worker", "ab")
	s.lock("worker", "ba")
	b := s.open("locks")
	b.shows("#view .pager", "2 total")
	interceptSearch(b, `() => Response.json({error: {code: 'BAD_REQUEST', message: 'too old', details: {reason: 'leader_too_old'}}}, {status: 400})`)
	b.press("/b")
	b.shows("#view .note", "matches only prefixes")
	b.shows("#view .pager", "1 total")
}

// findSession follows the links from a lock to its sessions and back.
func findSession(s *site) {
	const owner = "<b>worker</b>"
	cl := s.client(owner)
	_, err := cl.Lock(s.Context(), hostile)
	testenv.Must(s.T, err)
	_, err = cl.Lock(s.Context(), "second")
	testenv.Must(s.T, err)
	s.wait("patient", "second")
	b := s.open("locks")
	b.click("#view td a", owner)
	b.shows("#view .state", "Holds 2 locks. Not waiting.")
	b.shows("h2.name", owner)
	b.shows("#view tbody", hostile)
	b.holds(`!document.querySelector('#view img, #view b')`)
	b.size(360, 740)
	b.holds(`document.documentElement.scrollWidth <= 360`)
	b.size(1280, 800)
	b.click("#view tbody a", "second")
	b.click(".queue a", "patient")
	b.shows("#view .state", "Holds 0 locks. Waits in 1 queue.")
	b.shows("#view tbody", "waiting")
	b.click("#view tbody a", "second")
	b.click(".holders a", owner)
	b.shows("#view .state", "Holds 2 locks")
	testenv.Must(s.T, cl.Close())
	b.shows("#view", "The session has expired or was closed")
	b.click(".back a", "All sessions")
	b.shows("#view tbody", "patient")
}

// findNamespace changes the namespace with the keyboard.
func findNamespace(s *site) {
	s.lock("worker", "here")
	(&site{s.T, s.c, s.ns + "-next"}).lock("worker", "there")
	b := s.open("locks")
	b.reload()
	b.shows("#view tbody", "here")
	b.shows("select#namespace", "chooser-next")
	b.press(kb.Tab + kb.Tab)
	b.holds(`document.activeElement.id === 'namespace'`)
	b.press(kb.ArrowDown)
	b.shows("#view tbody", "there")
	b.holds(`document.activeElement.value === 'chooser-next'`)
}

func findDots(s *site) {
	s.lock("one-dot", ".")
	s.lock("two-dots", "..")
	for name, owner := range map[string]string{".": "one-dot", "..": "two-dots"} {
		b := s.open("locks/" + name)
		b.shows(".holders", owner)
		b.shows(".holders code", "coordd lock release "+name+" --namespace dots --force")
	}
}

// TestLoginSelectsTheUsersNamespace covers a user with one namespace and a user with two.
func TestLoginSelectsTheUsersNamespace(t *testing.T) {
	c := startWithUsers(t, testenv.DefaultProfile(t), `users:
- {user: one, password: pw, namespaces: [red]}
- {user: two, password: pw, namespaces: [red, white]}
`)
	_, err := c.clientAs("one", "pw", client.WithNamespace("red")).Lock(t.Context(), "red-lock")
	testenv.Must(t, err)
	for user, want := range map[string]string{"one": "red", "two": "red,white"} {
		b := open(t, c.Members[0].HTTPURL+"/")
		b.click("#who button", "Log in")
		b.press(user + kb.Tab + "pw" + kb.Enter)
		b.shows("#view tbody", "red-lock")
		b.holds(`location.hash.includes('namespace=red') && [...document.querySelectorAll('#namespace option')].map(o => o.value).join() === ` + quoted(want))
	}
}

func TestConsoleOpensOnNamespaceInUse(t *testing.T) {
	c := startWithUsers(t, testenv.DefaultProfile(t), `users:
- {user: root, password: pw, namespaces: ["*"], admin: true}
- {user: admin, password: pw, namespaces: [default], admin: true}
`)
	in := func(namespace string) *client.Client {
		return c.clientAs("root", "pw", client.WithNamespace(namespace))
	}
	createSequence := func(namespace string) {
		cl := in(namespace)
		_, err := cl.Sequence(t.Context(), "tickets")
		testenv.Must(t, err)
		testenv.Must(t, cl.Close())
	}
	opensOn := func(name, user, hash, want string) {
		t.Run(name, func(t *testing.T) {
			b := openAs(t, testenv.User{Name: user, Password: "pw"}, c.Members[0].HTTPURL+"/"+hash)
			b.holds(`document.querySelector('#where:not([aria-busy]) select') !== null`)
			if got := eval[string](b, `new URLSearchParams(location.hash.split('?')[1]).get('namespace') ?? 'default'`); got != want {
				t.Errorf("the console opened on namespace %q, want %q", got, want)
			}
		})
	}
	opensOn("empty cluster", "root", "", "default")
	createSequence("archive")
	opensOn("only a sequence", "root", "", "archive")
	_, err := in("billing").Lock(t.Context(), "invoices")
	testenv.Must(t, err)
	opensOn("busiest", "root", "", "billing")
	opensOn("own namespace is unused", "admin", "", "billing")
	opensOn("link to a namespace", "root", "#/locks?namespace=default", "default")
	opensOn("link to a lock", "root", "#/locks/invoices", "default")
	createSequence("default")
	opensOn("default is in use", "root", "", "default")
}
