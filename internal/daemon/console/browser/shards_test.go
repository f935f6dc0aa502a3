package browser

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

func TestShardMap(t *testing.T) {
	runSites(t, map[string]func(*site){"shards": shardOwners, "large-group": largeShardGroup}, nil)
}

// showsRow waits until one row of a table contains all texts. A space separates the row's cells.
func (b *tab) showsRow(table string, texts ...string) {
	b.t.Helper()
	rows := `[...document.querySelectorAll(` + quoted(table+" tbody tr") + `)].map(r => r.innerText.replace(/\s+/g, ' '))`
	for _, text := range texts {
		rows += `.filter(row => row.includes(` + quoted(text) + `))`
	}
	b.holds(rows + `.length > 0`)
}

// shardWorker runs a worker until the test ends. work runs for each shard that the worker owns.
func (s *site) shardWorker(
	name, group string, count int, work func(ctx context.Context, shard int), opts ...client.ShardOption,
) {
	shards := s.client(name).Shards(group, count, append(opts, client.ShardWorker(name))...)
	var wg sync.WaitGroup
	s.Cleanup(wg.Wait)
	wg.Go(func() {
		_ = shards.Run(s.Context(), func(ctx context.Context, shard int, _ *client.Lock) error { // ends with the test
			work(ctx, shard)
			return nil
		})
	})
}

func untilRevoked(ctx context.Context, _ int) { <-ctx.Done() }

// idleWorker joins a group without a worker's logic, and acquires the shards that owns selects.
func (s *site) idleWorker(name, group string, count, slot int, owns func(shard int) bool) {
	s.Helper()
	cl, prefix := s.client(name), "shards/"+group
	_, err := cl.Lock(s.Context(), prefix+"/m/"+name, client.Meta(map[string]string{"shards.count": fmt.Sprint(count)}))
	testenv.Must(s.T, err)
	names := []string{fmt.Sprint(prefix, "/n/", slot)}
	for shard := range count {
		if owns(shard) {
			names = append(names, fmt.Sprint(prefix, "/s/", shard))
		}
	}
	for chunk := range slices.Chunk(names, 256) {
		_, err := cl.LockAll(s.Context(), chunk...)
		testenv.Must(s.T, err)
	}
}

func shardOwners(s *site) {
	b := s.open("shards")
	b.shows("#view", "No shards")
	release := make(chan struct{})
	unblock := sync.OnceFunc(func() { close(release) })
	defer unblock()
	s.shardWorker("<b>slow", hostile, 8, func(ctx context.Context, _ int) { <-ctx.Done(); <-release })
	b.shows("#view tbody tr", "all shards owned")
	b.click("#view tbody a", hostile)
	b.showsRow(".workers", "<b>slow", "8 yes, for", "OK")

	// The first worker does not release the shards that the second worker waits for.
	s.shardWorker("quick", hostile, 8, untilRevoked)
	b.shows(".shards .summary", "4 stuck")
	b.holds(`document.querySelector('.shard-map .sign.stuck').getAttribute('d').split('M').length === 5`)
	b.shows(".shard-problem", "Stuck shards: ")
	unblock()
	b.showsRow(".workers", "quick", "4 yes, for")
	b.shows(".shards .summary", "all shards owned")
	b.holds(`document.querySelector('#view img, .workers b') === null`)
	b.fitsPhone()

	b.do(chromedp.Click(".shard-map"))
	b.shows(".shard-picker", "is owned by")
	b.click(".workers button", "B")
	b.holds(`[...document.querySelectorAll('.worker-tag')].map(e => e.textContent).join('') === 'BBBB'`)
	b.click(".workers a", "quick")
	b.holds(`location.hash.startsWith('#/sessions/')`)
	b.shows("#view", "/m/quick")

	s.open("shards/unknown").shows("#view", "This group has no workers")
}

func largeShardGroup(s *site) {
	const count, workers, unowned = 16384, 4, 9000
	for i := range workers {
		s.idleWorker(fmt.Sprint("w", i), "eu/large", count, i, func(shard int) bool { return shard%workers == i && shard != unowned })
	}
	b := s.open("shards/" + url.PathEscape("eu/large"))
	b.shows(".shards .state", "16,384 shards, 4 workers")
	b.shows(".shard-problem", "Unowned shard: 9000")
	b.showsRow(".workers", "w1", "Unknown")
	b.holds(`document.querySelector('.shard-map .enlarged.unowned').getBoundingClientRect().width >= 8`)
	if n := eval[int](b, `document.querySelectorAll('#view *').length`); n > 200 {
		s.Errorf("the view has %d elements", n)
	}
	if tree := accessible(b); !strings.Contains(tree, "application Map of shards") {
		s.Errorf("the map has no accessible name:%s", tree)
	}
	b.fitsPhone()

	b.do(chromedp.Focus(".shard-map"))
	b.press(kb.ArrowRight + kb.ArrowRight)
	b.shows(".shard-picker", "Shard 1 is owned by w1")
	b.press("n")
	b.shows(".shard-picker", "Shard 9000 is unowned")
	b.press(kb.Home)
	b.shows(".shard-picker", "Shard 0 is owned by w0")
	b.press("N")
	b.shows(".shard-picker", "Shard 9000 is unowned")
	b.press(kb.ArrowLeft + kb.Enter)
	b.shows("#view h2", "shards/eu/large/s/8999")
	b.shows("#view", "w3")
}
