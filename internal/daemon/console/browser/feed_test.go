package browser

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// The new cluster's cursor is higher, and its event has the ID of an old one.
func TestConsoleDropsEventsOfReplacedCluster(t *testing.T) {
	var replaced atomic.Bool
	page, err := url.Parse(madeUp(t, statusOf(t, []string{`{"name":"n1","role":"leader","reachable":true}`}), "SERVING"))
	testenv.Must(t, err)
	proxy := httputil.NewSingleHostReverseProxy(page)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/api/v1/feed" {
			proxy.ServeHTTP(w, r)
			return
		}
		cluster, cursor := "old", "10"
		if replaced.Load() {
			cluster, cursor = "new", "20"
		}
		events := `{"id":"5","kind":"EXPIRED","name":"lock-of-` + cluster + `","session":"1","cycle":[]}`
		if r.URL.Query().Get("after") == cursor {
			events = ""
		}
		w.Header().Set("Coordd-Cluster", cluster)
		fmt.Fprintf(w, `{"events":[%s],"cursor":%q,"missed":false}`, events, cursor)
	}))
	t.Cleanup(server.Close)

	b := open(t, server.URL+"/#/events")
	b.shows("#view", "lock-of-old")
	replaced.Store(true)
	b.shows("#view", "lock-of-new")
	if text := b.text("#view"); strings.Contains(text, "lock-of-old") {
		t.Errorf("the event list shows %q after the replacement, want no event of the old cluster", text)
	}
}

// incidents causes a forced release, an expiry and a deadlock.
func incidents(s *site) {
	s.Helper()
	stuck := s.lock("billing-worker-7", hostile)
	_, err := s.c.operator(client.WithOwner("operator"), client.WithNamespace(s.ns)).Operator().ForceRelease(s.Context(), hostile, &coorddv1.LockForceReleaseRequest{Fence: stuck.Fence(), Reason: "the export hangs"})
	testenv.Must(s.T, err)
	<-s.lock("report-runner", "reports/nightly", client.MaxHold(time.Second)).Context().Done()

	ann, bob := s.client("ann"), s.client("bob")
	a, err := ann.Lock(s.Context(), "account/1")
	testenv.Must(s.T, err)
	b, err := bob.Lock(s.Context(), "account/2")
	testenv.Must(s.T, err)
	results := make(chan error, 2)
	go func() { _, err := ann.Lock(a.Context(), "account/2"); results <- err }()
	go func() { _, err := bob.Lock(b.Context(), "account/1"); results <- err }()
	if err := <-results; !errors.As(err, new(*client.DeadlockError)) {
		s.Fatalf("got %v, want a deadlock", err)
	}
}

func TestConsoleShowsEventsLive(t *testing.T) {
	s := &site{t, startCluster(t), testenv.Namespace}
	b := openAs(t, s.c.Profile.App, s.c.Members[0].HTTPURL+"/#/events")
	b.shows("#view", "became the leader")
	incidents(s)
	b.shows("#view [data-kind=FORCED]", "billing-worker-7 lost "+hostile+": “the export hangs”")
	b.shows("#view [data-kind=EXPIRED]", "report-runner lost reports/nightly: max hold time reached")
	b.shows("#view .cycle", `ann holds "account/1"`)
	b.holds(`document.querySelector('#view img') === null`)
	b.holds(`/^DEADLOCK,EXPIRED,FORCED|^EXPIRED,DEADLOCK,FORCED/.test([...document.querySelectorAll('#view li[data-kind]:not([data-kind=LEADER])')].map(e => e.dataset.kind).join())`)
	b.holds(`/^\d\d:\d\d:\d\d$/.test(document.querySelector('#view time').innerText)`)

	before := eval[int](b, `document.querySelectorAll('#view [data-kind=LEADER]').length`)
	admin := s.c.operator()
	_, next := roles(t, admin)
	testenv.Must(t, testenv.Poll(next+" to lead", func() error {
		_, err := admin.Operator().TransferLeadership(t.Context(), next)
		return err
	}))
	b.holds(fmt.Sprintf(`document.querySelectorAll('#view [data-kind=LEADER]').length > %d`, before))
	b.shows("#view [data-kind=LEADER]", next+" became the leader")

	b.press("/EXPORT")
	b.holds(`document.querySelectorAll('#view li[data-kind]').length === 1`)
	b.size(390, 800)
	b.holds(`document.documentElement.scrollWidth <= innerWidth`)
	b.click("#view a", "orders/")
	b.shows("#view .timeline", "the export hangs")

	b.size(1280, 800)
	eval[string](b, `location.hash = '#/locks'`)
	b.shows("#recent", "became the leader")
	b.click("#recent a", "Show all")
	b.click("#view a", "report-runner")
	b.holds(`/^#\/sessions\/\d+$/.test(location.hash)`)

	// An event from another day has a date.
	eval[bool](b, `{ const Real = Date; Date = class extends Real { constructor(...a) { a.length ? super(...a) : super(Real.now() + 864e5) } }; location.hash = '#/events'; true }`)
	b.holds(`/^\d+ \w+.* \d\d:\d\d:\d\d$/.test(document.querySelector('#view time')?.innerText)`)
}
