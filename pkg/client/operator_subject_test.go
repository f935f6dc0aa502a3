package client

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestOperatorSelectsSubject(t *testing.T) {
	const (
		verified  = "coord.as.v1.ops.lock.force-release.default.x"
		anonymous = "coord.admin.v1.lock.force-release.default.x"
	)
	both := []string{verified, anonymous}
	for name, test := range map[string]struct {
		served, denied []string
		election       time.Duration
		crash          bool // the first request gets no response, and ends its subscription
		want           []string
		wantErr        error
	}{
		"current leader":          {served: both, want: both[:1]},
		"old leader":              {served: both[1:], want: both[1:]},
		"old permissions":         {served: both, denied: both[:1], want: both[1:]},
		"not an admin":            {served: both, denied: both, wantErr: ErrDenied},
		"deny list, old leader":   {served: both[1:], denied: both[1:], wantErr: ErrDenied},
		"election":                {served: both, election: time.Second, want: both[:1]},
		"election, audited user":  {served: both, denied: both[1:], election: time.Second, want: both[:1]},
		"election of old leader":  {served: both[1:], election: time.Second, want: both[1:]},
		"no leader, audited user": {denied: both[1:], election: time.Hour, wantErr: ErrNoLeader},
		"timeout":                 {served: both, crash: true, want: both[:1], wantErr: ErrOutcomeUnknown},
	} {
		run := func(t *testing.T, owned bool) {
			permissions := &server.Permissions{Publish: &server.SubjectPermission{Deny: test.denied}}
			srv := startNATS(t, &server.Options{Users: []*server.User{
				{Username: "node", Password: "p"},
				{Username: "ops", Password: "p", Permissions: permissions},
			}})
			leader := dialNATS(t, srv, nats.UserInfo("node", "p"))
			var mu sync.Mutex
			var got []string
			serve := func() {
				for _, subject := range test.served {
					_, err := leader.Subscribe(subject, func(m *nats.Msg) {
						mu.Lock()
						got = append(got, m.Subject)
						mu.Unlock()
						if test.crash {
							_ = m.Sub.Unsubscribe()
							return
						}
						_ = m.Respond(nil)
					})
					check(t, err)
				}
				_, err := leader.Subscribe("coord.admin.v1.member.list", func(m *nats.Msg) { _ = m.Respond(nil) })
				check(t, err)
				check(t, leader.Flush())
			}
			if test.election == 0 {
				serve()
			} else {
				defer time.AfterFunc(test.election, serve).Stop()
			}
			login := nats.UserInfo("ops", "p")
			timeout := WithTimeout(15 * time.Second)
			c := connectTo(t, srv, timeout, WithNATSOptions(login))
			if !owned {
				var err error
				c, err = New(dialNATS(t, srv, login, nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})), timeout)
				check(t, err)
				defer c.Close()
			}
			began := time.Now()
			_, err := c.Operator().ForceRelease(t.Context(), "x", &coorddv1.LockForceReleaseRequest{Fence: 1})
			if !errors.Is(err, test.wantErr) || isUnknown(err) != test.crash {
				t.Errorf("ForceRelease returned %v, want %v", err, test.wantErr)
			}
			if took := time.Since(began); err == nil && took > 3*test.election {
				t.Errorf("ForceRelease took %v, want at most %v", took, 3*test.election)
			}
			mu.Lock()
			defer mu.Unlock()
			if diff := cmp.Diff(test.want, got); diff != "" {
				t.Errorf("the leader received other requests (-want +got):\n%s", diff)
			}
		}
		t.Run(name+"/Connect", func(t *testing.T) { bubble(t, func(t *testing.T) { run(t, true) }) })
		t.Run(name+"/New", func(t *testing.T) { bubble(t, func(t *testing.T) { run(t, false) }) })
	}
}

func TestOperatorOutlastsLeaderThatStepsDownAfterResponding(t *testing.T) {
	srv := startNATS(t, &server.Options{Users: []*server.User{
		{Username: "node", Password: "p"},
		{Username: "ops", Password: "p", Permissions: &server.Permissions{
			Publish: &server.SubjectPermission{Deny: []string{"coord.admin.v1.quota.set"}}}},
	}})
	leader := dialNATS(t, srv, nats.UserInfo("node", "p"))
	lists := 0
	_, err := leader.Subscribe("coord.admin.v1.member.list", func(m *nats.Msg) {
		if lists++; lists == 2 { // only the second leader stays
			_, _ = leader.Subscribe("coord.as.v1.ops.quota.set", func(m *nats.Msg) { _ = m.Respond(nil) })
		}
		_ = m.Respond(nil)
	})
	check(t, err)
	check(t, leader.Flush())
	c := connectTo(t, srv, WithTimeout(testenv.Timeout), WithNATSOptions(nats.UserInfo("ops", "p")))
	err = c.Operator().Do(t.Context(), "quota.set", "", new(coorddv1.QuotaSetRequest), new(coorddv1.QuotaSetReply))
	if err != nil {
		t.Errorf("Do returned %v, want success under the second leader", err)
	}
}
