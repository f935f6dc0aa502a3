package gateway_test

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/gateway/rolling"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/client"
)

// watchProbes returns a function that checks which reads of the verbs that serve as probes the node has
// received since the previous check.
func watchProbes(t *testing.T, r *nodetest.Node) (expect func(operation string, want ...string)) {
	nc, err := r.ConnectAs(gateway.Login{})
	testenv.Must(t, err)
	t.Cleanup(nc.Close)
	const prefix = "coord.v1.default."
	sub, err := nc.SubscribeSync(prefix + ">")
	testenv.Must(t, err)
	testenv.Must(t, nc.Flush())
	return func(operation string, want ...string) {
		t.Helper()
		testenv.Must(t, nc.Publish(prefix+"end", nil))
		var got []string
		for subject := ""; subject != prefix+"end"; {
			m, err := sub.NextMsg(testenv.Timeout)
			testenv.Must(t, err)
			subject = m.Subject
			isRetry := !strings.HasSuffix(m.Reply, "-0") && len(got) > 0
			for _, v := range []*verb.Spec{verb.LockOnce, verb.LockList, verb.IDList, verb.QuotaGet} {
				if strings.HasPrefix(subject, prefix+v.Name) && !isRetry {
					got = append(got, v.Name)
				}
			}
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s sent other probes (-want +got):\n%s", operation, diff)
		}
	}
}

// failureRequest starts a job in a new session, and returns the request that reports its failure.
func failureRequest(t *testing.T, r *nodetest.Node, name string) string {
	s := r.Do("POST /sessions?ttl=1h").Want(t, "open a session", 200, "")
	session := fmt.Sprintf("?session=%s&secret=%s", s.Text("session"), url.QueryEscape(s.Text("secret")))
	grant := r.Do("POST /locks/"+name+"/acquire"+session+"&seq=1&metadata=once=k").Want(t, "start a job", 200, "")
	return "POST /locks/" + name + "/fail" + session + "&seq=2&fence=" + grant.Text("fence")
}

func TestRoutesSendNoProbeToAKnownCluster(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	testenv.Eventually(t, "the final formats", r.Service().FormatsSettled)
	token := acquire(t, r, "/jobs/a?key=k&ttl=1h")
	expectProbes := watchProbes(t, r)
	r.Do("POST /jobs/a/fail", tokenHeader, token).Want(t, "fail a job", 200, "")
	expectProbes("POST /jobs/a/fail")
	for _, what := range []string{
		failureRequest(t, r, "b"), "GET /jobs/a/record", "DELETE /jobs/a/record", "DELETE /shards/g", "GET /quotas",
		"DELETE /marks/a?by_time=true&key=2026-01-01T00:00:00Z/cron/24h", "POST /quotas/other?holds=5",
		"POST /fence/advance?above=100&clock=" + time.Now().UTC().Format(time.RFC3339),
	} {
		r.Do(what).Want(t, what, 200, "")
		expectProbes(what)
	}
}

func TestClientProbesOnlyUntilTheLeaderAnnouncesItsVersion(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	testenv.Eventually(t, "the final formats", r.Service().FormatsSettled)
	acquire(t, r, "/jobs/a?key=k&ttl=1h")
	expectProbes := watchProbes(t, r)
	nc, err := r.ConnectAs(gateway.Login{})
	testenv.Must(t, err)
	t.Cleanup(nc.Close)
	newClient := func() *client.Client {
		c, err := client.New(nc, client.WithTimeout(testenv.Timeout))
		testenv.Must(t, err)
		t.Cleanup(func() { testenv.Must(t, c.Close()) })
		return c
	}
	ctx := t.Context()

	testenv.Must(t, rolling.Read(ctx, newClient().Operator(), verb.JobGet, "a", new(coorddv1.JobGetRequest), new(coorddv1.JobGetReply)))
	expectProbes("a first job.get")

	c := newClient()
	testenv.Must(t, rolling.Require(ctx, c.Operator(), verb.QuotaSet, ""))
	expectProbes("a first check of quota.set", "quota.get")
	_, err = c.JobInfo(ctx, "a")
	testenv.Must(t, err)
	_, err = c.ForgetJob(ctx, "a")
	testenv.Must(t, err)
	_, err = c.ForgetShards(ctx, "g")
	testenv.Must(t, err)
	for _, err := range c.ListJobs(ctx, "", "") {
		testenv.Must(t, err)
	}
	for _, err := range c.ListShards(ctx, "") {
		testenv.Must(t, err)
	}
	for _, v := range verb.All() {
		testenv.Must(t, rolling.Require(ctx, c.Operator(), v, "a"))
	}
	expectProbes("the later calls")

	// A new verb needs only its row.
	next := &verb.Spec{Name: "lock.next", Access: verb.Write, Since: version.Current}
	testenv.Must(t, rolling.Require(ctx, newClient().Operator(), next, ""))
	next.Since++
	if err := rolling.Require(ctx, c.Operator(), next, ""); !errors.Is(err, client.ErrBusy) {
		t.Errorf("Require of a verb above the version limit returned %v, want ErrBusy", err)
	}
}

func TestRateLimitRejectsNoJobFailure(t *testing.T) {
	t.Parallel()
	r := startThrottled(t, 5)
	testenv.Eventually(t, "the final formats", r.Service().FormatsSettled)
	known := failureRequest(t, r, "a")
	unknown := failureRequest(t, r, "b")
	reads := slices.Repeat([]string{`{"verb":"lock.get","name":"x","body":{}}`}, 1000)
	r.As().Retry("POST /batch", `{"commands":[`+strings.Join(reads, ",")+`]}`).Want(t, "use up the rate", 200, "")
	r.As().Once("GET /locks/x", "").Want(t, "a read", 429, "BUSY")

	r.As().Once(known, "").Want(t, "a job's failure", 200, "")
	// A gateway that does not know the version limit sends a probe.
	sendThrough(t, r, gateway.Config{VersionLimit: func() uint32 { return 0 }}, unknown, "")
}
