package browser

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// hostile is a name that would create an element if it were parsed as markup.
const hostile = `orders/<img src=x onerror="document.title='taken'">`

// TestConsole uses one cluster, with a namespace for each part of the console.
func TestConsole(t *testing.T) {
	runSites(t, map[string]func(*site){
		"names": names, "search": search, "lock": oneLock, "force": forced, "others": others, "activity": activity, "keyboard": keyboard, "narrow": narrow, "assistive": assistive,
	}, nil)
}

// site is a namespace and the tab that shows it.
type site struct {
	*testing.T
	c  *cluster
	ns string
}

func (s *site) client(owner string) *client.Client {
	return s.c.connect(s.T, s.c.Members[0].NATSURL, s.c.apps[s.ns], client.WithOwner(owner), client.WithNamespace(s.ns))
}

func (s *site) lock(owner, name string, opts ...client.LockOption) *client.Lock {
	s.Helper()
	l, err := s.client(owner).Lock(s.Context(), name, opts...)
	if err != nil {
		s.Fatal(err)
	}
	return l
}

// wait queues a client for a lock. The channel receives the lock once it is granted.
func (s *site) wait(owner, name string) <-chan *client.Lock {
	s.Helper()
	cl := s.client(owner)
	got := make(chan *client.Lock, 1)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	s.Cleanup(func() { cancel(); <-ended })
	go func() {
		defer close(ended)
		if l, err := cl.Lock(ctx, name); err == nil {
			got <- l
		}
	}()
	testenv.Must(s.T, testenv.Poll(owner+" to join the queue", func() error {
		for l, err := range cl.ListLocks(s.Context(), name) {
			for _, w := range l.Queue {
				if w.Owner == owner {
					return nil
				}
			}
			if err != nil {
				return err
			}
		}
		return errors.New("not yet")
	}))
	return got
}

// open opens a view as the namespace's ordinary user.
func (s *site) open(path string) *tab {
	s.Helper()
	return openAs(s.T, s.c.apps[s.ns], s.url(path))
}

// openAsOperator opens a view with status and admin rights.
func (s *site) openAsOperator(path string) *tab {
	s.Helper()
	return openAs(s.T, s.c.Profile.Operator, s.url(path))
}

func (s *site) url(path string) string {
	return s.c.Members[0].HTTPURL + "/#/" + path + "?namespace=" + s.ns
}

// names checks that client-chosen names are rendered as text everywhere.
func names(s *site) {
	b := s.openAsOperator("locks")
	b.shows("#members", "Healthy: 3/3 nodes up, tolerates 1 failure")
	b.shows("#view", "No locks")
	b.shows("#view pre", "coordd lock run --namespace names demo")
	l := s.lock("<b>billing</b>", hostile, client.Meta(map[string]string{"job": "<i>invoices</i>"}))
	b.shows("#view th a", hostile)
	b.shows("#view td", "<b>billing</b>")
	b.click("#view th a", hostile)
	b.shows("h2.name", hostile)
	b.shows(".holders", "<i>invoices</i>")
	b.shows(".holders", fmt.Sprint(l.Fence()))
	b.holds(`document.images.length === 0 && !document.querySelector('#view b b, #view i') && document.title.startsWith('orders/<img')`)
	if err := l.Unlock(s.Context()); err != nil {
		s.Fatal(err)
	}
	b.shows(".timeline", "released the lock")
	b.shows(".state", "Free")
}

// search filters and sorts locks, then opens the resulting URL in another tab.
func search(s *site) {
	for _, name := range []string{"a/1", "a/2", "b/1"} {
		s.lock("somebody", name)
	}
	s.wait("another", "a/2")
	first := func(b *tab, name string) {
		b.holds(`document.querySelector('#view tbody th')?.innerText === ` + quoted(name))
	}
	b := s.open("locks")
	first(b, "a/2") // most waiters first
	b.click("#view thead a", "Lock")
	first(b, "a/1")
	b.click("#view thead a", "Held for")
	first(b, "a/1")
	b.click("#view thead a", "Waiting")
	first(b, "a/2")
	b.press("/b/")
	b.shows("#view .pager", "1 total")
	first(b, "b/1")
	b.holds(`location.hash.includes('find=b%2F')`) // "b" matches the same locks
	other := openAs(s.T, s.c.apps[s.ns], eval[string](b, `location.href`))
	first(other, "b/1")
	other.holds(`document.getElementById('find').value === 'b/' && document.getElementById('namespace').value === ` + quoted(s.ns))
	b.press("none")
	b.shows("#view", "No matches")
}

// oneLock follows a lock from holder to holder, and checks its countdown.
func oneLock(s *site) {
	l := s.lock("one", "orders/42")
	next := s.wait("two", "orders/42")
	b := s.open("locks/orders%2F42")
	b.shows(".holders", "one")
	b.shows(".queue", "two")
	seconds := `parseInt(document.querySelector('.holders [data-until]:not([data-all])').innerText)`
	before := eval[int](b, seconds)
	b.holds(fmt.Sprintf(`%s < %d`, seconds, before))
	b.holds(fmt.Sprintf(`%s >= %d`, seconds, before)) // the lock was renewed
	if err := l.Unlock(s.Context()); err != nil {
		s.Fatal(err)
	}
	(<-next).Fence()
	b.shows(".holders", "two")
	b.shows(".timeline", "one released the lock")
	b.shows(".state", "No waiters")
	b.click("summary", "Explanation")
	b.shows(".words", `"two" (session`)
	b.click(".back a", "All locks")
	b.shows("#view tbody", "orders/42")
}

// forced checks that force-release names the holder, and that the next waiter gets the lock.
func forced(s *site) {
	l := s.lock("stuck", "jobs", client.Meta(map[string]string{"host": "eu-1"}))
	next := s.wait("next", "jobs")
	b := s.openAsOperator("locks/jobs")
	b.click("button.danger", "Force")
	for _, want := range []string{"stuck", fmt.Sprint(l.Fence()), "eu-1", "next"} {
		b.shows("dialog .facts", want)
	}
	b.press(kb.Enter)
	b.holds(`document.querySelector('dialog:open input:invalid') !== null`) // a reason is required
	b.press("host is down")
	b.click("dialog label", "immediately")
	b.click("dialog button", "Force release")
	b.shows("#said", "jobs was force-released from stuck")
	<-l.Context().Done()
	if err := context.Cause(l.Context()); !errors.Is(err, client.ErrForced) {
		s.Errorf("the holder received %v", err)
	}
	<-next
	b.shows(".holders", "next")
	b.shows(".timeline", "host is down")
	b.holds(`document.querySelector('dialog') === null`)
}

// others shows elections, sessions and sequences.
func others(s *site) {
	cl := s.client("node-2")
	b := s.open("elections")
	b.shows("#view", "No elections")
	if _, err := cl.Election("boss").Campaign(s.Context(), []byte("http://10.0.0.2")); err != nil {
		s.Fatal(err)
	}
	s.lock("somebody", "no election")
	b.shows("#view tbody", "boss")
	b.shows("#view tbody", "http://10.0.0.2")
	b.holds(`document.querySelectorAll('#view tbody tr').length === 1`)
	b.click("#places a", "Sessions")
	b.shows("#view tbody", "node-2")
	b.click("#places a", "Sequences")
	b.shows("#view pre", "coordd id next")
	if _, err := cl.Sequence(s.Context(), "invoices", client.Max(1000), client.Start(951)); err != nil {
		s.Fatal(err)
	}
	b.shows("#view tbody", "invoices")
	b.shows("#view .bad", "5 %")
}

// activity reads the chart's value under the pointer.
func activity(s *site) {
	b := s.openAsOperator("locks")
	b.shows("#activity .hint", " min, all namespaces")
	at := eval[[]float64](b, `(r => [r.x + r.width / 2, r.y + r.height / 2])(document.querySelector('.chart').getBoundingClientRect())`)
	b.do(chromedp.MouseEvent(input.DispatchMouseEventTypeMouseMoved, at[0], at[1]))
	b.shows("#activity .hint", "At ")
	b.do(chromedp.MouseEvent(input.DispatchMouseEventTypeMouseMoved, 0, 0))
	b.shows("#activity .hint", " min, all namespaces")
}

// keyboard navigates to a lock and back without a mouse.
func keyboard(s *site) {
	s.lock("somebody", "first")
	b := s.openAsOperator("locks")
	b.reload()
	b.shows("#view tbody", "first")
	b.press(kb.Tab)
	b.holds(`document.activeElement.id === 'skip'`)
	b.press(kb.Enter + kb.Tab)
	for range 5 { // the sortable column headers, then the first row
		if eval[string](b, `document.activeElement.innerText`) == "first" {
			break
		}
		b.press(kb.Tab)
	}
	b.press(kb.Enter)
	b.shows("h2.name", "first")
	eval[bool](b, `document.querySelector('button.danger').focus() === undefined`)
	b.press(kb.Enter)
	b.holds(`document.activeElement.name === 'reason'`)
	b.press(kb.Escape)
	b.holds(`document.querySelector('dialog') === null && document.activeElement.className === 'danger'`)
}

// narrow checks that no view scrolls horizontally on a small phone.
func narrow(s *site) {
	long := strings.Repeat("a-name-without-a-place-to-break", 8)
	s.lock(long, long, client.Meta(map[string]string{"key": long}))
	s.wait("waits-"+long[:200], long)
	b := s.openAsOperator("locks")
	b.size(360, 740)
	for _, at := range []string{"locks", "elections", "sessions", "sequences", "locks/" + long} {
		eval[string](b, `location.hash = `+quoted("#/"+at+"?namespace="+s.ns))
		b.holds(`document.querySelector('#view:not([aria-busy]) :is(table, .empty, h2)') !== null`)
		wide := eval[[]string](b, `document.documentElement.scrollWidth <= 360 ? [] : [...document.querySelectorAll('body *')].filter(e => e.getBoundingClientRect().right > 360).map(e => e.outerHTML.slice(0, 150))`)
		if len(wide) > 0 {
			s.Errorf("%.20s is too wide: %q", at, wide)
		}
	}
	b.click("button.danger", "Force")
	b.holds(`document.documentElement.scrollWidth <= 360 && document.querySelector('dialog').scrollWidth <= 360`)
}

// assistive reads the page as a screen reader does.
func assistive(s *site) {
	s.lock("somebody", "first")
	b := s.openAsOperator("locks")
	b.shows("#view tbody", "first")
	b.shows("#activity", "Locks per second")
	b.shows("#members", "Healthy: 3/3 nodes up, tolerates 1 failure")
	tree := accessible(b)
	for _, role := range []string{"banner", "main", "search", "region Cluster", "navigation Lists", "searchbox Search names", "combobox Namespace", "columnheader Held by", "rowheader first", "link first", "heading Healthy: 3/3 nodes up, tolerates 1 failure"} {
		if !strings.Contains(tree, "\n"+role+"\n") {
			s.Errorf("a screen reader finds no %s in%s", role, tree)
		}
	}
	for _, line := range strings.Split(tree, "\n") {
		if role, name, _ := strings.Cut(line, " "); name == "" && strings.Contains(" link button combobox textbox searchbox radio image columnheader heading ", " "+role+" ") {
			s.Errorf("a %s has no name", role)
		}
	}
	// Countdowns must not be announced every second.
	b.holds(`[...document.querySelectorAll('[aria-live], [role=status], [role=alert]')].every(e => !e.querySelector('[data-since], [data-until], table'))`)
}
