package gateway_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/client"
)

// fullQuotas has a quota for each resource that leaves no room.
var fullQuotas = []string{
	"bytes=1", "sessions=0", "holds=0", "waiters=0", "marks=0", "takes=0", "jobs=0", "shard_groups=0",
	"bytes=0&sessions=0&holds=0&waiters=0&marks=0&takes=0&jobs=0&shard_groups=0",
}

// fillSessions opens more sessions than a full namespace may have, so that the spare bytes for
// sessions are in use.
func fillSessions(t *testing.T, r *nodetest.Node) {
	t.Helper()
	body := fmt.Sprintf(`{"ttl":"1h","metadata":{"k":%q}}`, strings.Repeat("v", 4000))
	for range 16 {
		r.As().Retry("POST /sessions", body).Want(t, "open a session", 200, "")
	}
}

func setQuota(t *testing.T, r *nodetest.Node, limits string) {
	t.Helper()
	r.Do("POST /quotas/default?"+limits).Want(t, "set the quota "+limits, 200, "")
}

// prepareCleanup creates state under a name, and returns a request that frees or keeps that state
// for each verb that needs a temporary session.
func prepareCleanup(t *testing.T, r *nodetest.Node, name string) map[*verb.Spec]string {
	t.Helper()
	create := func(what string) nodetest.Response { return r.Do(what).Want(t, what, 200, "") }
	job := acquire(t, r, "/jobs/"+name+"?key=k&ttl=1h")
	r.Do("POST /jobs/"+name+"/done?key=k", tokenHeader, job).Want(t, "complete a job", 200, "")
	create("POST /locks/permits-" + name + "?limit=2&ttl=1h")
	create("POST /sequences/" + name)
	create("POST /latches/" + name + "/set?count=5")
	lease := create("POST /workers/" + name + "/acquire?window=1m")
	worker, _ := lease.Fields["worker"].(float64)
	leased := fmt.Sprintf("?worker=%d&lease=%s", int(worker), lease.Text("lease"))
	return map[*verb.Spec]string{
		verb.JobForget:      "DELETE /jobs/" + name + "/record",
		verb.LockUnmark:     "DELETE /marks/" + name + "?key=k",
		verb.ShardForget:    "DELETE /shards/" + name,
		verb.IDAdvance:      "POST /sequences/" + name + "/advance?to=100",
		verb.IDDelete:       "DELETE /sequences/" + name,
		verb.LockResize:     "POST /locks/permits-" + name + "/resize?limit=3",
		verb.LatchCountDown: "POST /latches/" + name + "/count-down",
		verb.WorkerExtend:   "POST /workers/" + name + "/extend" + leased,
		verb.WorkerRelease:  "POST /workers/" + name + "/release" + leased,
	}
}

func TestFullQuotaAdmitsCleanupRoutes(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	fillSessions(t, r)
	for i, limits := range fullQuotas {
		setQuota(t, r, "reset=true")
		unkeyed := prepareCleanup(t, r, fmt.Sprint("unkeyed", i))
		keyed := prepareCleanup(t, r, fmt.Sprint("keyed", i))
		setQuota(t, r, limits)
		responses := map[string]string{}
		for _, v := range verb.All() {
			if v.Session != verb.Temporary || v.Effect == verb.Adds {
				continue
			}
			// A lease must be extended before its release, and a sequence advanced before its deletion.
			if v == verb.IDDelete {
				continue
			}
			if unkeyed[v] == "" {
				t.Fatalf("prepareCleanup has no request for %s, want one", v)
			}
			r.Do(unkeyed[v]).Want(t, limits+": "+unkeyed[v], 200, "")
			responses[keyed[v]] = string(r.Do(keyed[v], keyHeader, keyed[v]).Want(t, limits+": "+keyed[v], 200, "").Body)
		}
		for _, what := range []string{unkeyed[verb.IDDelete], fmt.Sprintf("POST /latches/unkeyed%d/set?count=0", i)} {
			r.Do(what).Want(t, limits+": "+what, 200, "")
		}
		deletion := keyed[verb.IDDelete]
		responses[deletion] = string(r.Do(deletion, keyHeader, deletion).Want(t, limits+": "+deletion, 200, "").Body)

		// A retry finds its session whether or not the namespace is still full.
		for _, limits := range []string{limits, "reset=true"} {
			setQuota(t, r, limits)
			for what, want := range responses {
				if got := string(r.Do(what, keyHeader, what).Body); got != want {
					t.Errorf("%s: the retry of %s returned %s, want %s", limits, what, got, want)
				}
			}
		}
	}
	setQuota(t, r, "sessions=0")
	r.Do("POST /sequences/new").Want(t, "create a sequence", 429, "QUOTA")
	r.Do("POST /latches/new/set?count=1", keyHeader, "latch").Want(t, "create a latch", 429, "QUOTA")
}

func TestFullQuotaAdmitsRenewalsAndCancellations(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	fillSessions(t, r)
	for i, limits := range fullQuotas {
		for _, kind := range []string{"locks", "elections", "jobs"} {
			setQuota(t, r, "reset=true")
			name := fmt.Sprint(kind, i)
			path := "/" + kind + "/" + name
			params := map[string]string{"elections": "&value=YQ==", "jobs": "&key=k"}[kind]
			token := acquire(t, r, path+"?ttl=1h"+params)
			wait := path + "?ttl=1h&wait=1h" + params
			waited := make(chan nodetest.Response, 1)
			go func() { waited <- r.Do("POST "+wait, keyHeader, name) }()
			waitQueued(r, name, 1)

			setQuota(t, r, limits)
			for _, key := range []string{name, name, "early-" + name, "early-" + name} {
				r.Do("DELETE "+wait, keyHeader, key).Want(t, limits+": cancel "+key, 200, "")
			}
			(<-waited).Want(t, limits+": the canceled request", 409, "NOT_HELD")
			waitQueued(r, name, 0)
			renewal := map[string]string{"elections": "?value=" + strings.Repeat("YWJj", 500)}[kind]
			r.Do("PUT "+path+renewal, tokenHeader, token).Want(t, limits+": renew "+name, 200, "")
			r.Do("DELETE "+path, tokenHeader, token).Want(t, limits+": release "+name, 200, "")

			setQuota(t, r, "reset=true")
			for _, key := range []string{name, "early-" + name} {
				r.Do("POST "+wait, keyHeader, key).Want(t, limits+": acquire with the canceled key "+key, 409, "NOT_HELD")
			}
		}
	}
}

// The gateway leaves responses unacknowledged, for which the narrowed window has no room.
func TestFullQuotaAdmitsProclamationsInNarrowWindow(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	token := acquire(t, r, "/elections/leader?ttl=1h&value=YQ==")
	for range 2 {
		s := r.Do("POST /sessions?ttl=1h").Want(t, "open a session", 200, "")
		for seq := 1; seq < 700; seq++ {
			body := fmt.Sprintf(`{"session":%q,"secret":%q,"seq":%d,"ack":1,"fence":1}`,
				s.Text("session"), s.Text("secret"), seq)
			r.As().Retry("POST /locks/other/release", body).Want(t, "release a free lock", 409, "NOT_HELD")
		}
	}
	setQuota(t, r, "bytes=1")
	for range 10 {
		r.Do("PUT /elections/leader?value=YWJj", tokenHeader, token).Want(t, "proclaim", 200, "")
	}
}

func TestFullQuotaAdmitsCleanupByGoClient(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	fillSessions(t, r)
	ctx := t.Context()
	for i, limits := range []string{"bytes=1", "sessions=0"} {
		name := fmt.Sprint("go", i)
		setQuota(t, r, "reset=true")
		prepareCleanup(t, r, name)
		setQuota(t, r, limits)
		c, err := client.Connect(ctx, "nats://"+r.Config().NATSListen, client.WithTimeout(nodetest.RequestTimeout))
		testenv.Must(t, err)
		t.Cleanup(func() { _ = c.Close() })
		_, unmarkErr := c.Unmark(ctx, name, "k")
		_, jobErr := c.ForgetJob(ctx, name)
		_, shardsErr := c.ForgetShards(ctx, name)
		for call, err := range map[string]error{
			"Unmark": unmarkErr, "ForgetJob": jobErr, "ForgetShards": shardsErr,
			"CountDown": c.Latch(name).CountDown(ctx, 1),
			"Set to 0":  c.Latch(name).Set(ctx, 0),
			"Resize":    c.Semaphore("permits-"+name, 2).Resize(ctx, 3),
		} {
			if err != nil {
				t.Errorf("%s: %s returned %v, want success", limits, call, err)
			}
		}
		if _, err := c.TryLock(ctx, "new"); !errors.Is(err, client.ErrQuota) {
			t.Errorf("%s: TryLock returned %v, want ErrQuota", limits, err)
		}
	}
}
