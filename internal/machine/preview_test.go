package machine

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/pkg/idgen"
)

func TestPreviewRespondsOnlyToCommandsWithoutEffect(t *testing.T) {
	t.Parallel()
	const run = "2026-01-01T00:00:00Z/cron/"
	advance := func(above uint64) func(*peer) Command {
		return func(p *peer) Command {
			return Command{Kind: KindFenceAdvance, Body: &FenceAdvance{Above: above, Clock: p.r.wall()}}
		}
	}
	direct := func(c Command) func(*peer) Command { return func(*peer) Command { return c } }
	inSession := func(c Command) func(*peer) Command { return func(p *peer) Command { return p.fill(c) } }
	unmark := func(key string) func(*peer) Command {
		return inSession(Command{Kind: KindLockUnmark, Name: "job", Body: &Unmark{Key: key, ByTime: true}})
	}
	quota := NoQuotas()
	quota[0] = 100
	for name, tc := range map[string]struct {
		command func(*peer) Command
		version uint32 // of the proposed command; 0 if Preview responds
	}{
		"unconfirmed advance":   {advance(3_000_000_000), 0},
		"advance below counter": {advance(1), 0},
		"advance":               {advance(1000), version.V040},
		"reset of no quota": {direct(Command{Kind: KindQuotaSet,
			Body: &QuotaSet{Namespace: "a", Limits: NoQuotas(), Reset: true}}), 0},
		"quota":              {direct(Command{Kind: KindQuotaSet, Body: &QuotaSet{Namespace: "a", Limits: quota}}), version.V040},
		"forget of no job":   {inSession(Command{Kind: KindJobForget, Name: "job"}), 0},
		"forget of no group": {inSession(forgetGroupCommand("g")), 0},
		"forget of a job": {func(p *peer) Command {
			p.r.want(p.r.apply(Command{Kind: KindEnableJobs}), OK)
			p.completeJob("recorded", "key")
			return p.fill(Command{Kind: KindJobForget, Name: "recorded"})
		}, jobsFormat},
		"forget of a group": {func(p *peer) Command {
			p.r.reportingWorker("w", 2).exitWorker()
			return p.fill(forgetGroupCommand("g"))
		}, shardsFormat},
		"unknown session":      {direct(Command{Kind: KindLockFail, Session: 99, Seq: 1, Body: &Fail{}}), 0},
		"unmark of no time":    {unmark("2027-01-01T00:00:00Z/cron/12h"), 6},
		"unmark of other keys": {unmark(run + "12h"), jobsFormat},
	} {
		t.Run(name, func(t *testing.T) {
			r := atAdvanceSecond(newRig(t))
			p := r.open("a", time.Minute)
			p.completeJob("job", run+"24h")
			c := tc.command(p)
			before := r.m.Live().Hash()
			replies, propose := r.m.Preview([]Command{c}, idgen.Moment{Now: int64(r.now), Wall: r.wall()})
			if err := r.m.check(); err != nil {
				t.Errorf("Preview left an invalid state: %v", err)
			}
			if r.m.Live().Hash() != before {
				t.Error("Preview changed the state, want no change")
			}
			if tc.version != 0 {
				if replies != nil || len(propose) != 1 || propose[0].Version() != tc.version {
					t.Fatalf("Preview returned %+v and %+v, want one command of version %d", replies, propose, tc.version)
				}
				return
			}
			want := r.apply(c)
			want.Index--
			if diff := cmp.Diff([]Reply{want}, replies); diff != "" || propose != nil {
				t.Errorf("Preview returned the commands %+v and other replies than Apply (-want +got):\n%s", propose, diff)
			}
		})
	}
}
