package browser

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// logOut clicks "Log out", and waits until the page has reloaded.
func (b *tab) logOut() {
	b.t.Helper()
	b.shows("#who button", "Log out")
	eval[bool](b, `window.loggedIn = setTimeout(() => document.querySelector('#who button').click()) > 0`)
	testenv.Must(b.t, testenv.Poll("the page to reload", func() error {
		reloaded, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool](`!window.loggedIn && document.querySelector('#who button') !== null`))
		if err == nil && !reloaded {
			return errors.New("the old page is still open")
		}
		return err
	}))
}

// fillNamespace creates an object for each view, with text in all names, owners and reasons.
func fillNamespace(t *testing.T, c *cluster, namespace, text string) {
	t.Helper()
	cl := c.clientAs("root", "secret", client.WithNamespace(namespace), client.WithOwner(text))
	forced, err := cl.Lock(t.Context(), text+"-forced")
	testenv.Must(t, err)
	_, err = cl.Operator().ForceRelease(t.Context(), text+"-forced", &coorddv1.LockForceReleaseRequest{Fence: forced.Fence(), Reason: text})
	testenv.Must(t, err)
	_, err = cl.Election(text).Campaign(t.Context(), []byte(text))
	testenv.Must(t, err)
	_, err = cl.Once(t.Context(), text+"-job", text, func(context.Context, *client.Lock) error { return nil })
	testenv.Must(t, err)
	failed, err := cl.BeginJob(t.Context(), text+"-failed", text)
	testenv.Must(t, err)
	testenv.Must(t, failed.Unlock(t.Context()))
	_, err = cl.Sequence(t.Context(), text)
	testenv.Must(t, err)
	ended := make(chan struct{})
	t.Cleanup(func() { <-ended })
	go func() {
		defer close(ended)
		_ = cl.Shards(text, 1).Run(t.Context(), func(ctx context.Context, _ int, _ *client.Lock) error { // ends with the test
			<-ctx.Done()
			return nil
		})
	}()
}

// One tab is used by a user of one namespace, and then by the users of another.
func TestConsoleShowsNothingOfAnotherNamespace(t *testing.T) {
	c := startWithUsers(t, testenv.DefaultProfile(t), `users:
- {user: root, password: secret, namespaces: ["*"], admin: true}
- {user: first, password: secret, namespaces: [theirs], status: true}
- {user: writer, password: secret, namespaces: [ours]}
- {user: reader, password: secret, namespaces: [ours], read_only: true}
- {user: named, password: secret, namespaces: [ours], names: [apple]}
`)
	fillNamespace(t, c, "theirs", "zebra")
	fillNamespace(t, c, "ours", "apple")

	b := open(t, c.Members[0].HTTPURL)
	visit := func(hash, want string) {
		t.Helper()
		eval[bool](b, `{ if (location.hash !== `+quoted(hash)+`) { document.getElementById('view').replaceChildren(); location.hash = `+quoted(hash)+` } true }`)
		b.shows("#view", want)
	}
	b.logIn("first", "secret")
	views := eval[[]string](b, `[...document.querySelectorAll('#places a')].map(a => a.hash.split('?')[0])`)
	if len(views) < 7 {
		t.Fatalf("the navigation has only %q", views)
	}
	for _, view := range views {
		visit(view, "zebra")
	}
	b.shows("#recent", "zebra")
	b.shows("#job-alerts", "zebra")
	b.shows("#members", "1/1 nodes up")

	for _, user := range []string{"writer", "reader", "named"} {
		b.logOut()
		// The observer also catches text that appears only until the next response arrives.
		eval[bool](b, `{ const check = () => { window.leak ||= /.{0,80}(zebra|nodes up).{0,80}/.exec(document.documentElement.outerHTML)?.[0] ?? '' }
			new MutationObserver(check).observe(document, { childList: true, subtree: true, characterData: true, attributes: true }); check(); true }`)
		b.logIn(user, "secret")
		own := "apple"
		if user == "named" {
			own = "Permission denied" // lists need the whole namespace
		}
		for _, view := range views {
			visit(view, own)
		}
		visit("#/locks/apple", "apple")
		if html := eval[string](b, `document.documentElement.outerHTML`); strings.Contains(html, "theirs") {
			t.Errorf("%s sees the name of the other namespace: %s", user, html)
		}
		for _, view := range views {
			visit(view+"?namespace=theirs", "Permission denied")
		}
		if text := b.text("#totals"); strings.ContainsAny(text, "0123456789") {
			t.Errorf("%s sees totals under the other namespace: %s", user, text)
		}
		if leak := eval[string](b, `window.leak`); leak != "" {
			t.Errorf("%s saw %q", user, leak)
		}
		visit("#/locks", own)
	}
}
