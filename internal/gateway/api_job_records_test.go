package gateway_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// jobCaller sends requests that must succeed.
type jobCaller struct {
	t *testing.T
	nodetest.Caller
}

func (c jobCaller) do(request string, header ...string) nodetest.Response {
	c.t.Helper()
	return c.Do(request, header...).Want(c.t, request, 200, "")
}

func (c jobCaller) expect(request, text string) {
	c.t.Helper()
	if got := c.do(request); !strings.Contains(got.Body, text) {
		c.t.Errorf("%s returned %v, want %s", request, got, text)
	}
}

// expectHealth checks that a namespace's totals contain text only if the request sets health.
func (c jobCaller) expectHealth(namespace, text string) {
	c.t.Helper()
	for _, path := range []string{"/namespaces", "/totals", "/stale/totals"} {
		request := "GET " + path + "?namespace=" + namespace
		c.expect(request+"&health=true", text)
		if got := c.do(request); strings.Contains(got.Body, text) {
			c.t.Errorf("%s returned %v, want a response without %s", request, got, text)
		}
	}
}

func (c jobCaller) job(name string) *coorddv1.Job {
	c.t.Helper()
	var reply coorddv1.JobGetReply
	decoder := protojson.UnmarshalOptions{DiscardUnknown: true} // the gateway adds the cluster ID
	if err := decoder.Unmarshal([]byte(c.do("GET /jobs/"+name+"/record").Body), &reply); err != nil {
		c.t.Fatalf("decoding job %s returned %v, want success", name, err)
	}
	return reply.Job
}

func TestJobRecordForUserRestrictedByName(t *testing.T) {
	t.Parallel()
	cfg := nodetest.SingleConfig(t, "n1")
	cfg.NATSUsers = nodetest.UsersFile(t, "users: [{user: a, password: password-of-a, namespaces: [a], names: [x]}]")
	r := nodetest.Start(t, cfg)
	nodetest.WaitLeader([]*nodetest.Node{r})
	c := jobCaller{t, r.As(login("a")...)}
	if got := c.job("x"); got != nil {
		t.Errorf("job.get of an unknown job returned %v, want no job", got)
	}

	const begin = "POST /jobs/x?cron=0+0+29+2+*&timezone=Asia/Tokyo&ttl=1h"
	run := c.do(begin)
	key := run.Text("key")
	if want, _, _ := strings.Cut(key, "/"); run.Text("scheduled_at") != want {
		t.Errorf("%s returned %v, want scheduled_at %s", begin, run, want)
	}
	for range 2 { // the retry must not add an attempt
		c.do("POST /jobs/x/fail?exit_code=3&reason=a"+strings.Repeat("%C3%A4", 100), tokenHeader, run.Text("token"))
	}
	want := &coorddv1.Job{Name: "x", State: coorddv1.Job_FAILED, Record: &coorddv1.JobRecord{
		Cron: "0 0 29 2 *", Timezone: "Asia/Tokyo", ConsecutiveFailures: 1, FirstKey: key,
		Attempts: []*coorddv1.JobAttempt{{Key: key, Owner: "a", Outcome: coorddv1.JobAttempt_FAILED,
			ExitCode: proto.Int32(3), Reason: "a" + strings.Repeat("ä", 63)}},
	}}
	diff := cmp.Diff(want, c.job("x"), protocmp.Transform(),
		protocmp.IgnoreFields(want.Record, "scheduled_at", "next_due", "overdue_at"),
		protocmp.IgnoreFields(want.Record.Attempts[0], "fence", "ended_at", "duration"))
	if diff != "" {
		t.Errorf("job.get after a failure (-want +got):\n%s", diff)
	}

	c.do("POST /jobs/x/done?key="+key, tokenHeader, c.do(begin).Text("token"))
	c.expect("GET /stale/jobs/x/record", `"state":"OK"`)
	c.expect("DELETE /jobs/x/record", `"deleted":true`)
	c.expect("DELETE /jobs/x/record", `"deleted":false`)
	c.expect(begin, `"state":"DONE"`)
	for _, request := range []string{"GET /jobs", "GET /jobs/y/record", "DELETE /jobs/y/record"} {
		c.Do(request).Want(t, request, 403, "DENIED")
	}
}

func TestJobWaiterSkipsRunOfEditedSchedule(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	c := jobCaller{t, r.As()}
	const first, second = "2020-01-01T02:00:00Z/cron/24h", "2020-01-01T02:00:00Z/cron/12h"
	token := c.do("POST /jobs/x?ttl=1h&key=" + first).Text("token")
	waited := make(chan nodetest.Response, 1)
	go func() { waited <- r.Do("POST /jobs/x?ttl=1h&wait=1h&by_time&key=" + second) }()
	waitQueued(r, "x", 1)
	c.do("POST /jobs/x/done?key="+first, tokenHeader, token)
	if got := <-waited; got.Text("state") != "DONE" || got.Text("first_key") != first {
		t.Errorf("the waiting POST returned %v, want DONE with first_key %s", got, first)
	}
	if got := c.job("x").GetRecord().GetAttempts(); len(got) != 1 {
		t.Errorf("job.get returned the attempts %v, want only the success", got)
	}
	c.expect("DELETE /marks/x?key="+second, `"deleted":"0"`)
	c.expect("DELETE /marks/x?by_time&key="+second, `"deleted":"1"`)
}

func TestUnhealthyJobsAppearInTotalsAndMetrics(t *testing.T) {
	t.Parallel()
	for _, named := range []bool{false, true} {
		cfg := nodetest.SingleConfig(t, "n1")
		cfg.MetricsNames = named
		r := nodetest.Start(t, cfg)
		nodetest.WaitLeader([]*nodetest.Node{r})
		c := jobCaller{t, r.As()}
		for name, key := range map[string]string{"export": "k", "retired": "2020-01-01T02:00:00Z/cron/24h"} {
			path := " /jobs/" + name + "?namespace=other"
			c.do("DELETE"+path, tokenHeader, c.do("POST"+path+"&ttl=1h&key="+key).Text("token"))
		}
		const totals = `"jobs":{"failing":2,"overdue":1,"unhealthy":2,"missed":0}`
		c.expectHealth("other", totals)
		c.expect("GET /jobs?namespace=other&state=overdue", `"jobs":[{"name":"retired"`)
		r.ExpectPage("/metrics", 200, `coordd_jobs{state="failed"} 1`, `coordd_jobs{state="overdue"} 1`,
			"coordd_jobs_failing 2", `coordd_job_attempts_total{outcome="failed"} 2`)
		_, page := r.Get("/metrics")
		for _, series := range []string{
			`coordd_job_consecutive_failures{job_name="export",job_namespace="other"} 1`,
			`coordd_job_overdue{job_name="retired",job_namespace="other"} 1`,
		} {
			if got := strings.Contains(page, series); got != named {
				t.Errorf("/metrics contains %s: %t, want %t", series, got, named)
			}
		}
	}
}
