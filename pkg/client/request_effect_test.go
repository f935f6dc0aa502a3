package client

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// inTurn applies fates to the attempts of a verb in order, and repeats the last one.
func inTurn(verb string, fates ...Fate) func(Message) Fate {
	return func(m Message) (f Fate) {
		if m.Verb == verb {
			f, fates = fates[0], fates[min(1, len(fates)-1):]
		}
		return f
	}
}

func TestOperatorReportsUnknownOutcome(t *testing.T) {
	lost, busy, late := Fate{DropReply: true}, Fate{Refuse: coorddv1.CodeBusy}, Fate{Delay: 600 * time.Millisecond}
	for name, test := range map[string]struct {
		fates   []Fate
		is      error
		unknown bool
	}{
		"no leader":                    {[]Fate{{NoResponders: true}}, ErrNoLeader, false},
		"busy":                         {[]Fate{busy}, ErrBusy, false},
		"no leader after a lost reply": {[]Fate{lost, {NoResponders: true}}, ErrNoLeader, true},
		"busy after a lost reply":      {[]Fate{lost, busy}, ErrBusy, true},
		"busy after TIMEOUT":           {[]Fate{{Refuse: coorddv1.CodeTimeout}, busy}, ErrBusy, true},
		"rejected after a lost reply":  {[]Fate{lost, {}}, ErrOutcomeUnknown, true},
		"rejected before a late reply": {[]Fate{late, {}}, nil, false},
		"rejected after busy":          {[]Fate{{Refuse: coorddv1.CodeBusy}, {Refuse: coorddv1.CodeSessionExpired}}, ErrSessionExpired, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newRig(t)
				o, secret := r.connect(t, WithTimeout(defaultTimeout)).Operator(), []byte("sixteen bytes, or more")
				var s coorddv1.SessionOpenReply
				check(t, o.Repeat(t.Context(), "session.open", "", &coorddv1.SessionOpenRequest{Secret: secret}, &s))
				r.Script(inTurn("session.close", test.fates...))
				err := o.Repeat(t.Context(), "session.close", "", &coorddv1.SessionCloseRequest{Session: s.GetSession(), Secret: secret}, new(coorddv1.SessionCloseReply))
				if !errors.Is(err, test.is) || isUnknown(err) != test.unknown || test.unknown && errors.Is(err, ErrSessionExpired) {
					t.Errorf("got %v, want %v with an unknown outcome: %v", err, test.is, test.unknown)
				}
			})
		})
	}
}

func TestConnectionClosedAfterSendIsUnknownOutcome(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		r.Script(inTurn("id.next", Fate{DropReply: true}))
		draw := func() error {
			return c.Operator().Ask(t.Context(), "id.next", "default", new(coorddv1.IdNextRequest), new(coorddv1.IdNextReply))
		}
		time.AfterFunc(time.Second, c.conn.nc().Close)
		for _, unknown := range []bool{true, false} {
			if err := draw(); !errors.Is(err, ErrClosed) || isUnknown(err) != unknown {
				t.Errorf("got %v, want an unknown outcome: %v", err, unknown)
			}
		}
	})
}

func TestSessionResumeReportsUnknownOutcome(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		s, err := r.connect(t).NewSession(t.Context())
		check(t, err)
		r.Script(inTurn("session.resume", Fate{DropReply: true}, Fate{NoResponders: true}))
		if _, err := r.connect(t, WithTimeout(time.Second)).ResumeSession(t.Context(), s.Token()); !isUnknown(err) {
			t.Errorf("got %v", err)
		}
	})
}

func TestMemberReplaceIsResentWithoutForce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		srv := startNATS(t, &server.Options{})
		nc, forced := dialNATS(t, srv), make(chan bool, 2)
		_, err := nc.Subscribe(subjects.Begin("")+subjects.Operator("member.replace", "", ""), func(m *nats.Msg) {
			var req coorddv1.MemberReplaceRequest
			_ = unmarshal(m.Data, &req)
			if forced <- req.GetForce(); len(forced) == 2 {
				_ = m.Respond(nil)
			}
		})
		check(t, err)
		check(t, nc.Flush())
		_, err = connectTo(t, srv).Operator().ReplaceMember(t.Context(), &coorddv1.MemberReplaceRequest{Name: "n2", Force: true})
		check(t, err)
		if first, second := <-forced, <-forced; !first || second {
			t.Errorf("force is %v, then %v", first, second)
		}
	})
}

func TestEffectMatchesSubjectTable(t *testing.T) {
	t.Parallel()
	for _, s := range verb.Subjects() {
		name, ok := strings.CutPrefix(strings.TrimSuffix(s.Form, ".<name>"), "coord.v1.<ns>.")
		if !ok || s.Kind != verb.SubjectCommand && s.Kind != verb.SubjectRead || name == verb.TSWindow.Name {
			continue
		}
		if got := effectOf(lookupVerb(name), nil); (got == noEffect) != (s.Kind == verb.SubjectRead) {
			t.Errorf("%s has effect %d", name, got)
		}
	}
}

func TestEffectOfUnknownVerbs(t *testing.T) {
	for name, want := range map[string]effect{"queue.get": noEffect, "list": noEffect, "queue.push": unsequenced, "queue.next": unsequenced, "": unsequenced} {
		if v := lookupVerb(name); v.Name != name || effectOf(v, nil) != want {
			t.Errorf("%q: got verb %q with effect %d, want effect %d", name, v, effectOf(v, nil), want)
		}
	}
}
