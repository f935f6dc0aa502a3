package daemon_test

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/audit"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/client"
)

func TestAuditRecordsEveryAuditedVerb(t *testing.T) {
	t.Parallel()
	n := startAuditNode(t, "error", nil)
	app := n.dial(n.profile.App).nc
	operator := n.dial(n.profile.Operator).nc
	session := openAuditSession(t, app)
	bodies := map[*verb.Spec]string{verb.LeaderTransfer: `{"to":"n9"}`}
	pathParameter := regexp.MustCompile(`\{\w+\}`)
	seq := 0
	batch := func(v *verb.Spec, name string) string {
		seq++
		return fmt.Sprintf(`{%s,"commands":[{"verb":"lock.get","name":"x"},{"seq":%d,"verb":%q,"name":%q}]}`, session, seq, v, name)
	}
	for _, v := range verb.All() {
		if !v.Audit {
			continue
		}
		expect := func(message, filter string) { awaitRecord(t, n.Log, message, "verb="+v.Name+" "+filter) }
		name := ""
		if v.Named {
			name = "nats"
		}
		route := pathParameter.ReplaceAllString(v.Route, "http")
		if v == verb.SnapshotSave {
			route = "GET /snapshot"
		}
		if v.ForOperators() {
			nodetest.Request(t, operator, v.Subject("default", name), cmp.Or(bodies[v], "{}"))
			expect("completed", "user=operator verified=false")
			n.https(alice, route, bodies[v])
			expect("completed", "user=alice verified=true")
			expect("http request", "user=alice verified=true address=192.0.2.7")
			continue
		}
		seq++
		nodetest.Request(t, app, v.Subject("default", name), fmt.Sprintf(`{%s,"seq":%d}`, session, seq))
		expect("completed", "namespace=default user=app verified=false")
		n.https(n.profile.App, route, "")
		expect("completed", "name=http user=app")
		expect("http request", "namespace=default name=http user=app verified=true")
		if v.Batchable {
			nodetest.Request(t, app, "coord.v1.default.batch", batch(v, "batch"))
			expect("completed", "name=batch user=app")
			n.https(n.profile.App, "POST /batch", batch(v, "http-batch"))
			expect("http request", "name=http-batch user=app")
		}
	}
	awaitRecord(t, n.Log, "completed", "verb=id.delete name=batch result=SEQ_NOT_FOUND")
	awaitRecord(t, n.Log, "http request", "verb=id.delete name=http-batch result=SEQ_NOT_FOUND")
	n.Stop()
	pairs := make(map[any]string)
	for _, message := range []string{"requested", "completed"} {
		for _, r := range auditRecords(t, n.Log, message, "") {
			pairs[r["request_id"]] += message + " "
			if !verb.Lookup(r["verb"].(string)).Audit {
				t.Errorf("the log has a record of %s, want only audited verbs", r["verb"])
			}
		}
	}
	for id, got := range pairs {
		if got != "requested completed " {
			t.Errorf("request %s has the records %q, want one pair", id, got)
		}
	}
	n.expectAbsent()
}

func TestAuditVerifiesOnlyOwnSubject(t *testing.T) {
	t.Parallel()
	n := startAuditNode(t, "debug", nil)
	lock, err := n.client(n.profile.App).TryLock(t.Context(), "x")
	testenv.Must(t, err)
	operator := n.dial(n.profile.Operator)
	for i, test := range []struct{ prefix, inbox, want string }{
		{"coord.admin.v1", "_INBOX.alice.a.b", "user=alice verified=false"},
		{"coord.admin.v1", "", "user= verified=false"},
		{"coord.admin.v1", nats.NewInbox() + ".1", "user= verified=false"},
		{"coord.as.v1.operator", "_INBOX.alice.a.b", "user=operator verified=true"},
		{"coord.as.v1.operator", "", "user=operator verified=true"},
	} {
		subject := fmt.Sprintf("%s.lock.force-release.default.%d", test.prefix, i)
		testenv.Must(t, operator.nc.PublishMsg(&nats.Msg{Subject: subject, Reply: test.inbox, Data: []byte(`{"fence":"1"}`)}))
		awaitRecord(t, n.Log, "completed", fmt.Sprintf("name=%d %s", i, test.want))
	}
	audited := n.dial(alice)
	app := n.dial(n.profile.App)
	for _, s := range verb.Subjects() {
		if s.Kind != verb.SubjectOperator {
			continue
		}
		subject := s.In("default", "x")
		if got := audited.mayPublish(subject); got == s.Verb.Audit {
			t.Errorf("an audited user may publish to %s: %t, want %t", subject, got, !got)
		}
		if operator.mayPublish(verb.UserSubject("alice", subject)) {
			t.Errorf("NATS accepted %s under another admin's name, want a denial", s.Verb)
		}
		if app.mayPublish(verb.UserSubject("app", subject)) {
			t.Errorf("NATS accepted %s from an ordinary user, want a denial", s.Verb)
		}
	}
	request := &coorddv1.LockForceReleaseRequest{Fence: uint64(lock.Fence()), Now: true, Reason: "stuck\n{}"}
	op := n.client(alice).Operator()
	if _, err := op.ForceRelease(t.Context(), "x", request); err == nil {
		t.Fatal("ForceRelease accepted a reason with a newline, want BAD_REQUEST")
	}
	const rejected = "name=x result=BAD_REQUEST"
	awaitRecord(t, n.Log, "completed", rejected)
	if got := auditRecords(t, n.Log, "completed", rejected)[0]["reason"]; got != request.Reason {
		t.Errorf("the record has the reason %q, want %q", got, request.Reason)
	}
	request.Reason = "stuck"
	reply, err := op.ForceRelease(t.Context(), "x", request)
	testenv.Must(t, err)
	filter := fmt.Sprintf("user=alice verified=true fence=%d now=true result=OK index=%d", request.Fence, reply.Index)
	awaitRecord(t, n.Log, "completed", filter)
	n.expectAbsent()
}

func TestAuditRepeatsNothingAfterRestart(t *testing.T) {
	t.Parallel()
	n := startAuditNode(t, "info", nil)
	nodetest.Request(t, n.dial(alice).nc, "coord.as.v1.alice.lock.force-release.default.x", `{"fence":"1"}`)
	awaitRecord(t, n.Log, "completed", "user=alice")
	n.Stop()
	n.Node = nodetest.Start(t, n.settings)
	n.WaitReady()
	n.Stop()
	n.expectAbsent("coordd.audit")
}

func TestAuditRecordsOnePairPerDownload(t *testing.T) {
	t.Parallel()
	checkAuditedDownload(t, 600<<10)
}

// checkAuditedDownload downloads a snapshot of at least minBytes.
func checkAuditedDownload(t *testing.T, minBytes int) {
	const valueBytes = 3900
	n := startAuditNode(t, "info", nil)
	app := n.dial(n.profile.App).nc
	session := openAuditSession(t, app)
	for seq := 1; seq <= minBytes/valueBytes+1; {
		ack := seq - 1
		var commands []string
		for range 10 {
			var value strings.Builder
			for value.Len() < valueBytes {
				value.WriteString(rand.Text())
			}
			commands = append(commands,
				fmt.Sprintf(`{"seq":%d,"verb":"lock.acquire","name":"%[1]d","body":{"metadata":{"k":%q}}}`, seq, value.String()))
			seq++
		}
		body := fmt.Sprintf(`{%s,"ack":%d,"commands":[%s]}`, session, ack, strings.Join(commands, ","))
		if got := string(nodetest.Request(t, app, "coord.v1.default.batch", body).Data); strings.Contains(got, `"error"`) {
			t.Fatalf("batch returned %.300s, want no error", got)
		}
	}
	file, err := os.Create(filepath.Join(t.TempDir(), "backup"))
	testenv.Must(t, err)
	defer file.Close()
	// A retry of the confirmation would have its own records.
	c, err := client.Connect(t.Context(), n.profile.NATSURL(n.settings.NATSListen),
		client.WithTimeout(3*testenv.Timeout), client.WithNATSOptions(n.login(alice)...))
	testenv.Must(t, err)
	defer c.Close()
	op := c.Operator()
	size, err := op.SaveSnapshot(t.Context(), file, nil)
	if err != nil || size < int64(minBytes) {
		t.Fatalf("SaveSnapshot returned %d bytes and %v, want at least %d bytes", size, err, minBytes)
	}
	stored := &coorddv1.SnapshotSaveRequest{Stored: true}
	testenv.Must(t, op.Do(t.Context(), "snapshot.save", "", stored, new(coorddv1.SnapshotSaveReply)))

	// A failed request must not hide the download that follows, whatever its offset.
	awaitRecord(t, n.Log, "completed", "user=alice result=OK")
	id := auditRecords(t, n.Log, "completed", "user=alice")[0]["snapshot"]
	operator := n.dial(n.profile.Operator).nc
	for _, offset := range []int64{size + 1, 7, 8} {
		request := fmt.Sprintf(`{"snapshot":%q,"offset":%d,"format":%d}`, id, offset, version.CurrentSnapshot)
		nodetest.Request(t, operator, "coord.admin.v1.snapshot.save", request)
	}
	awaitRecord(t, n.Log, "completed", "user=operator offset=7 result=OK")
	// A request without a format is no part of that download.
	nodetest.Request(t, operator, "coord.admin.v1.snapshot.save", fmt.Sprintf(`{"snapshot":%q,"offset":9}`, id))
	n.Stop()
	n.expectCount(1, "requested", "user=alice")
	n.expectCount(1, "completed", "user=alice")
	n.expectCount(3, "completed", "user=operator")
}

// blockedLog blocks writes until open is closed.
type blockedLog struct {
	nodetest.LogBuffer
	open chan struct{}
}

func (b *blockedLog) Write(p []byte) (int, error) {
	<-b.open
	if strings.Contains(string(p), "lock.unmark") {
		return len(p), nil
	}
	return b.LogBuffer.Write(p)
}

func TestAuditBlockedOutputDelaysNoRequest(t *testing.T) {
	t.Parallel()
	out := &blockedLog{open: make(chan struct{})}
	unblock := sync.OnceFunc(func() { close(out.open) })
	defer unblock()
	n := startAuditNode(t, "info", out)
	app := n.dial(n.profile.App).nc
	session := openAuditSession(t, app)
	const command = `{"seq":1,"verb":"lock.unmark","name":"x","body":{"all":true}}`
	const perBatch = 64
	body := fmt.Sprintf(`{%s,"commands":[%s]}`, session, command+strings.Repeat(","+command, perBatch-1))
	for range audit.Capacity/(2*perBatch) + 2 {
		nodetest.Request(t, app, "coord.v1.default.batch", body)
	}
	nodetest.Request(t, n.dial(alice).nc, "coord.as.v1.alice.lock.force-release.default.x", `{"fence":"1"}`)
	renewal := nodetest.Request(t, app, "coord.v1.default.session.keepalive", "{"+session+"}")
	if strings.Contains(string(renewal.Data), `"error"`) {
		t.Errorf("session.keepalive returned %s, want a renewal", renewal.Data)
	}
	testenv.Eventually(t, "coordd_audit_dropped_total to be positive", func() bool {
		_, metrics := n.Get("/metrics")
		return regexp.MustCompile(`coordd_audit_dropped_total [1-9]`).MatchString(metrics)
	})
	unblock()
	awaitRecord(t, &out.LogBuffer, "requested", "user=alice")
	awaitRecord(t, &out.LogBuffer, "completed", "user=alice")
}

func TestAuditRecordsLoginsAndReloads(t *testing.T) {
	t.Parallel()
	n := startAuditNode(t, "debug", nil)
	hash := func(token string) string { return fmt.Sprintf("%.4x", sha256.Sum256([]byte(token))) }
	const forceRelease = "POST /locks/x/force-release?fence=1"
	n.https(testenv.User{}, "GET /locks", "")
	n.https(testenv.User{Name: "alice", Password: "wrong-password"}, forceRelease, "")
	n.https(testenv.User{Password: "wrong-token"}, "GET /locks", "")
	n.https(testenv.User{Name: auditToken, Password: "x"}, "GET /locks", "")
	n.expectAbsent("pipe")
	n.https(testenv.User{Password: auditToken}, forceRelease, "")
	awaitRecord(t, n.Log, "http request", "fence=1 verified=true token="+hash(auditToken))
	awaitRecord(t, n.Log, "completed", "user=coordd=operator verified=true")
	n.https(n.profile.App, forceRelease, "")
	awaitRecord(t, n.Log, "http request", "user=app result=DENIED")

	users, err := os.ReadFile(n.settings.NATSUsers)
	testenv.Must(t, err)
	edited := strings.NewReplacer("user: app", "user: bob", alice.Password, "new-password").Replace(string(users))
	testenv.Must(t, os.WriteFile(n.settings.NATSUsers, []byte(edited), 0o600))
	n.PollAccess()
	n.PollAccess()
	awaitRecord(t, n.Log, "users reloaded", "added=bob removed=app changed=alice")
	const newToken = "another-token-0123456789"
	testenv.Must(t, os.WriteFile(n.settings.ConsoleOperatorTokenFile, []byte(newToken), 0o600))
	testenv.Must(t, n.Tune(config.Tunables{LogLevel: "off", PhiThreshold: n.PhiThreshold()}))
	n.https(testenv.User{Password: "wrong-token"}, "GET /locks", "")
	awaitRecord(t, n.Log, "audit log disabled", "")
	n.Stop()
	n.expectCount(1, "users reloaded", "")
	n.expectCount(1, "tokens reloaded", "added="+hash(newToken)+" removed="+hash(auditToken))
	n.expectCount(3, "login failed", "")
	n.expectCount(1, "login failed", "user=alice verified=false address=192.0.2.7")
	n.expectCount(1, "login failed", "token="+hash("wrong-token"))
	n.expectCount(0, "http request", "user=alice")
	n.expectAbsent("wrong-password", "wrong-token", "new-password", newToken)
}

func TestAuditVerifiesUserOnlyWithKnownPermissions(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		external, flag bool
		deniedToNode   []string
		verified       bool
	}{
		"no users":            {flag: true},
		"external":            {external: true},
		"external with flag":  {external: true, flag: true, verified: true},
		"denied subscription": {external: true, flag: true, deniedToNode: []string{"coord.as.v1.>"}},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := nodetest.SingleConfig(t, "n1")
			url := "nats://" + cfg.NATSListen
			if test.external {
				url = nodetest.StartExternalNATS(t, nodetest.FreeAddr(t), server.Options{
					NoAuthUser:  "node",
					AuthTimeout: testenv.Timeout.Seconds(),
					Users: []*server.User{
						{Username: "node", Permissions: &server.Permissions{Subscribe: &server.SubjectPermission{Deny: test.deniedToNode}}},
						{Username: "ops", Password: "p"},
					},
				}).ClientURL()
				cfg = nodetest.ExternalConfig(t, "n1", url, "")
			}
			cfg.NATSVerifiedUsers = test.flag
			cfg.LogFormat = "json"
			r := nodetest.Start(t, cfg)
			r.WaitReady()
			login := nats.UserInfo("ops", "p")
			_, err := connect(t, url, "default", login).Operator().Compact(t.Context(), &coorddv1.SnapshotCompactRequest{})
			testenv.Must(t, err)
			awaitRecord(t, r.Log, "completed", fmt.Sprintf("user=ops verified=%t result=OK", test.verified))
			if test.flag {
				return
			}
			got := nodetest.Request(t, dialNATS(t, url, login).nc, "coord.as.v1.ops.snapshot.save", "{}").Data
			if !strings.Contains(string(got), coorddv1.CodeDenied) {
				t.Errorf("snapshot.save on a user subject returned %.100s, want DENIED", got)
			}
		})
	}
}

func TestAuditNamesCertificateUsers(t *testing.T) {
	t.Parallel()
	n := startWorkloadNode(t, func(cfg *config.Config) {
		cfg.LogFormat = "json"
		cfg.NATSUsers = nodetest.UsersFile(t, `users: [{user: ops, certificate: ["`+billingName+`"], admin: true, audited: true}]`)
	})
	cert := n.ca.Issue(t, time.Hour, billingName)
	c := connect(t, "tls://"+n.Config().NATSListen, "default", nats.Secure(sending(cert)), nats.UserInfo("ops", ""))
	_, err := c.Operator().Compact(t.Context(), &coorddv1.SnapshotCompactRequest{})
	testenv.Must(t, err)
	awaitRecord(t, n.Log, "completed", "verb=snapshot.compact user=ops verified=true")

	readBody(t, n.dial(t, cert).send("POST /api/v1/quotas/billing?holds=5").receive())
	const quota = "verb=quota.set namespace=billing holds=5 user=ops verified=true"
	awaitRecord(t, n.Log, "completed", quota)
	awaitRecord(t, n.Log, "http request", quota+" certificate=true")

	n.dial(t, n.ca.Issue(t, time.Hour, reportsName)).expect(401, listLocks)
	awaitRecord(t, n.Log, "login failed", "certificate=true verified=false address=127.0.0.1")
	record := auditRecords(t, n.Log, "login failed", "certificate=true")[0]
	if !strings.Contains(fmt.Sprint(record["error"]), reportsName) {
		t.Errorf("the rejected login logged %v, want an error with %s", record, reportsName)
	}

	n.dial(t, cert).expect(401, listLocks, basicHeader(strings.Repeat("u", 2000)+":password"))
	awaitRecord(t, n.Log, "login failed", "user="+strings.Repeat("u", 512)+"…")

	other, _ := testenv.NewWorkloadCA(t).Write(t, t.TempDir())
	pem, err := os.ReadFile(other)
	testenv.Must(t, err)
	n.replace(t, n.Config().ClientTLSCA, string(pem))
	awaitRecord(t, n.Log, "client CAs reloaded", fmt.Sprintf("removed=%x", sha256.Sum256(n.ca.Certificate.Certificate[0])))
}
