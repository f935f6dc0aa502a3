package browser

import (
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/pkg/client"
)

func TestShardLocks(t *testing.T) {
	runSites(t, map[string]func(*site){
		"collapsed": collapsedGroup, "many-groups": manyGroups, "old-node": uncollapsedOnOldNode, "caps": groupWithoutCapacity,
	}, nil)
}

// listsRows waits until the view's table has exactly these row headers.
func (b *tab) listsRows(names ...string) {
	b.t.Helper()
	b.holds(`[...document.querySelectorAll('#view tbody th')].map(e => e.innerText).join() === ` +
		quoted(strings.Join(names, ",")))
}

func everyShard(int) bool { return true }

// collapsedGroup has a group whose locks fill many pages, and precede an ordinary lock in every order.
func collapsedGroup(s *site) {
	s.idleWorker("host-a", "eu/mail", 5000, 0, everyShard)
	s.idleWorker("host-b", "eu", 2, 0, everyShard)
	s.wait("host-c", "shards/eu/mail/s/7")
	s.lock("writer", "shards/readme")
	s.lock("writer", "tickets/mail")
	b := s.open("locks")
	for _, column := range []string{"Lock", "Held for", "Waiting"} {
		b.click("#view thead a", column)
		b.shows("#view [aria-sort]", column)
		b.listsRows("shards/readme", "tickets/mail", "eu · shard group", "eu/mail · shard group")
	}
	b.showsRow("#view", "eu/mail · shard group 5,002 internal locks 1")
	b.shows("#view .pager", "2 locks and 2 shard groups")
	b.fitsPhone()

	b.press("/MAIL")
	b.listsRows("tickets/mail", "eu/mail · shard group")
	b.press("/s/4999")
	b.listsRows("shards/eu/mail/s/4999")

	b = s.open("locks")
	b.click("#view tbody a", "5,002 internal locks")
	b.shows("#view .pager", "1–100")
	b.shows("#view tbody", "shards/eu/mail/m/host-a")
	b = s.open("locks")
	b.click("#view .shard-groups th a", "eu/mail")
	b.shows(".shards .state", "5,000 shards, 1 worker")

	// The other lists have no row for each shard.
	s.goTo(b, "sessions")
	b.shows("#view .pager", "5 total")
	s.goTo(b, "elections")
	b.shows("#view", "No elections")
}

func manyGroups(s *site) {
	var names []string
	for i := range 130 {
		names = append(names, fmt.Sprintf("shards/group-%03d/s/0", i))
	}
	if _, err := s.client("host-a").LockAll(s.Context(), names...); err != nil {
		s.Fatal(err)
	}
	s.lock("writer", "tickets")
	b := s.open("locks")
	b.shows("#view .pager", "1 lock and 130 shard groups")
	b.holds(`document.querySelector('#view tbody th').innerText === 'tickets'`)
	b.shows("#view .note a", "30 more shard groups")
}

func uncollapsedOnOldNode(s *site) {
	s.idleWorker("host-a", "mail", 1, 0, everyShard)
	b := s.open("locks")
	b.listsRows("mail · shard group")
	b.intercept(`u => u.searchParams.has('collapse_shards') &&
		Response.json({error: {code: 'BAD_REQUEST', message: 'unknown parameter'}}, {status: 400})`)
	b.listsRows("shards/mail/m/host-a", "shards/mail/n/0", "shards/mail/s/0")
	b.shows("#view .note", "Until all nodes are upgraded")
}

func groupWithoutCapacity(s *site) {
	s.shardWorker("host-a", "mail", 12, untilRevoked, client.ShardCap(3))
	s.shardWorker("host-b", "mail", 12, untilRevoked, client.ShardCap(5))
	s.shardWorker("nested", "mail/n", 1, untilRevoked) // its locks have the prefix of the slots
	const caps = "The workers’ caps allow 8 of 12 shards. Caps: host-a: 3, host-b: 5."
	b := s.open("locks")
	b.shows("#shard-alerts li", caps)
	b.click("#shard-alerts li a", "mail")
	b.shows(".shard-problem.capacity", caps)
	b.shows(".shard-problem.capacity", "To run the other 4 shards")
	b.shows(".workers thead", "Cap")
	b.showsRow(".workers", "host-b 5 5 yes")
	b.fitsPhone()

	b.intercept(`u => u.searchParams.get('prefix') === 'shards/mail/n/' &&
		Response.json({error: {code: 'BUSY', message: 'the leader is busy'}}, {status: 429})`)
	b.shows("#view .note", "The workers’ caps are unknown: the leader is busy.")
	b.intercept(`() => null`)

	// A slot without a cap has room for all shards, so the unowned shards have another cause.
	s.idleWorker("host-c", "mail", 12, 9, func(int) bool { return false })
	b.shows(".shard-problem.unowned", "check the log")
	b.holds(`!document.querySelector('#view').innerText.includes('workers’ caps')`)
}
