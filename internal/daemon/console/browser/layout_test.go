package browser

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// A 1366 × 768 screen leaves this viewport below the browser's own bars.
const laptopWidth, laptopHeight = 1366, 650

// A small phone leaves this viewport.
const phoneWidth, phoneHeight = 360, 620

// firstRows is the number of rows that must be visible without scrolling.
const firstRows = 3

// fillLists gives every list at least firstRows rows.
func fillLists(s *site) {
	cl := s.client("worker@eu-1")
	for i := range firstRows {
		_, err := cl.Election(fmt.Sprint("scheduler-", i)).Campaign(s.Context(), []byte("http://10.0.0.7:9000"))
		testenv.Must(s.T, err)
		_, err = cl.Sequence(s.Context(), fmt.Sprint("tickets-", i))
		testenv.Must(s.T, err)
		job, err := cl.BeginJob(s.Context(), fmt.Sprint("report-", i), "wed")
		testenv.Must(s.T, err)
		testenv.Must(s.T, job.Done(s.Context()))
		s.reporter(fmt.Sprint("host-", i), fmt.Sprint("search-", i), 1).join(0)
		<-s.lock("importer", fmt.Sprint("import-", i), client.MaxHold(time.Second)).Context().Done()
	}
}

// addAlerts causes every kind of alert.
func addAlerts(s *site) {
	for i := range 5 {
		s.failJob(fmt.Sprint("backup-", i))
	}
	s.reporter("host-a", "invoices", 8).crash()
	s.reporter("host-a", "legacy", 8).exit()
	s.shardWorker("mailer-1", "mail", 48, untilRevoked, client.ShardCap(16))
	s.shardWorker("mailer-2", "mail", 48, untilRevoked, client.ShardCap(20))
	_, err := s.client("setup").Sequence(s.Context(), "invoices", client.Max(1000), client.Start(951))
	testenv.Must(s.T, err)
	s.setQuota(&coorddv1.QuotaSetRequest{Jobs: new(uint64(firstRows + 5))})
}

// listsAreAboveFold measures the first rows of every list on a laptop, and the tabs on a phone.
func listsAreAboveFold(s *site, b *tab, state string) {
	s.Helper()
	for _, view := range []string{"locks", "elections", "jobs", "shards", "sessions", "sequences", "events"} {
		s.goTo(b, view)
		row := fmt.Sprintf(`document.querySelectorAll('#view :is(tbody tr, .feed > li)')[%d]`, firstRows-1)
		var bottom float64
		testenv.Eventually(s.T, "the rows of "+view+" and the nodes", func() bool {
			// The summary omits the nodes for a moment after a change of the quorum.
			bottom = eval[float64](b, `document.querySelector('.disclosure') && `+row+`?.getBoundingClientRect().bottom + scrollY || 0`)
			return bottom > 0
		})
		if bottom > laptopHeight {
			s.Errorf("%s: row %d of %s ends at %.0f px, want at most %d", state, firstRows, view, bottom, laptopHeight)
		}
		if width := eval[int](b, `document.documentElement.scrollWidth`); width > laptopWidth {
			s.Errorf("%s: the page of %s is %d px wide, want at most %d", state, view, width, laptopWidth)
		}
	}
	b.size(phoneWidth, phoneHeight)
	defer b.size(laptopWidth, laptopHeight)
	b.holds(fmt.Sprint(`innerWidth === `, phoneWidth, ` && !!document.querySelector('.disclosure')`))
	bottom := eval[float64](b, `document.getElementById('places').getBoundingClientRect().bottom + scrollY`)
	if bottom > phoneHeight {
		s.Errorf("%s: on a phone, the tabs end at %.0f px, want at most %d", state, bottom, phoneHeight)
	}
}

func TestListsStartAboveTheFold(t *testing.T) {
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size, " members"), func(t *testing.T) {
			s := &site{t, startNodes(t, testenv.DefaultProfile(t), size), testenv.Namespace}
			fillLists(s)
			b := s.openAsOperator("locks")
			b.size(laptopWidth, laptopHeight)
			b.shows("#members h1", "Healthy")
			b.shows("#activity", "Locks per second")
			listsAreAboveFold(s, b, "healthy")

			addAlerts(s)
			b.shows("#job-alerts", "5 failing")
			b.shows("#shard-alerts", "1 down, 1 degraded")
			b.shows("#members h1", "1 quota full, 1 sequence running out")
			listsAreAboveFold(s, b, "alerts")
			b.click(".disclosure", "nodes")
			listsAreAboveFold(s, b, "alerts and nodes")

			quorum := size/2 + 1
			s.c.fail(syscall.SIGKILL, s.c.Members[quorum:]...)
			b.shows("#members h1", "Degraded")
			b.shows("#members", "down since")
			b.shows("#members .also", "1 sequence running out")
			listsAreAboveFold(s, b, "degraded")

			s.c.fail(syscall.SIGKILL, s.c.Members[quorum-1])
			b.shows("#members h1", "No quorum: ")
			b.shows("#view .old", "Last known state")
			listsAreAboveFold(s, b, "no quorum")
			s.c.resume(s.c.Members...) // the workers stop faster with a quorum
		})
	}
}
