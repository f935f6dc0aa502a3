package browser

import (
	"fmt"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/client"
)

const (
	manyLocks = 100_000
	atOnce    = 256 // names per acquire-all
	perOwner  = 9_984
)

// acquireMany acquires many locks as fast as possible.
func acquireMany(t *testing.T, c *cluster) {
	t.Helper()
	var names []string
	for i := range manyLocks {
		names = append(names, fmt.Sprintf("shop/cart/%06d", i))
	}
	cl := c.client()
	for owner := 0; len(names) > 0; owner++ {
		s, err := cl.NewSession(t.Context(), client.WithOwner(fmt.Sprintf("cart-worker-%02d@eu-%d", owner+1, owner%3+1)), client.WithTTL(time.Hour))
		if err != nil {
			t.Fatal(err)
		}
		for held := 0; held < perOwner && len(names) > 0; held += atOnce {
			n := min(atOnce, len(names))
			if _, err := s.LockAll(t.Context(), names[:n]...); err != nil {
				t.Fatal(err)
			}
			names = names[n:]
		}
	}
}

// TestConsolePagesThroughManyLocks pages through 100,000 locks and finds the one with a waiter.
func TestConsolePagesThroughManyLocks(t *testing.T) {
	c := startCluster(t)
	acquireMany(t, c)
	s := &site{t, c, "default"}
	b := openAs(t, c.Profile.App, c.Members[0].HTTPURL+"/#/locks?order=name")
	first := func(name string) { b.holds(`document.querySelector('#view tbody th')?.innerText === ` + quoted(name)) }
	first("shop/cart/000000")
	began := time.Now()
	const pages = 20
	for page := 1; page <= pages; page++ {
		b.click("#view .pager a", "Next page")
		first(fmt.Sprintf("shop/cart/%06d", 100*page))
		b.holds(`document.querySelectorAll('#view tbody tr').length === 100`)
	}
	t.Logf("a page took %v", time.Since(began)/pages)
	b.shows("#view .pager", "2,001–2,100")
	b.press("/shop/cart/0999")
	first("shop/cart/099900")
	b.shows("#view .pager", "100 total")
	b.shows("#totals", "100,000 locks")
	for text, want := range map[string]string{"T/054321": "shop/cart/054321", "absent": "No matches"} {
		eval[string](b, `location.hash = `+quoted("#/locks?find="+text))
		b.shows("#view", want)
	}
	s.wait("unlucky", "shop/cart/077777")
	b.size(1280, 800)
	eval[string](b, `location.hash = '#/locks'`)
	first("shop/cart/077777")
}
