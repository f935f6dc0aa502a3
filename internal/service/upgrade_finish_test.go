package service

import (
	"context"
	"encoding/binary"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/raft/versioncheck"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
)

const finishSubject = "coord.admin.v1.upgrade.finish"

// setLimit gives the node a second member, and both of them a version.
func (f *fakeNode) setLimit(version uint32) {
	f.version.Store(version)
	f.config.Store(&raft.Configuration{Members: []raft.Member{
		{ID: 1, Name: "n1", Version: version}, {ID: 2, Name: "n2", Version: version}}})
}

// newHeldBench returns a bench with a version limit, and the release of n2, which is "" while n2 is
// down.
func newHeldBench(t *testing.T, limit uint32) (*bench, *atomic.Value) {
	var release atomic.Value
	release.Store("")
	return newBench(t, Limits{}, Timing{}, func(f *fakeNode, cfg *Config) {
		f.setLimit(limit)
		cfg.StateMachine.HoldVersion(func(_ context.Context, confirmed *raft.Configuration, to uint32) error {
			next, err := versioncheck.Finish(*f.config.Load(), confirmed, to)
			f.setLimit(next.Version)
			return err
		})
		cfg.RequestPeer = func(_ context.Context, _ raft.MemberID, body []byte) ([]byte, error) {
			switch name := release.Load().(string); {
			case name == "0.5.0" && string(body) == string(peers.VersionRequest):
				return binary.AppendUvarint(nil, version.V050), nil
			case name == "dev" && string(body) == string(peers.VersionRequest):
				return binary.AppendUvarint(nil, machine.CommandVersion), nil
			case name != "" && string(body) == string(peers.StatusRequest):
				return document.Encode(&coorddv1.NodeStatus{Version: name}, false)
			}
			return nil, errors.New("no response")
		}
		respondToProbes(cfg.Conn, "n2")
	}), &release
}

func (b *bench) wantUpgrade(want *coorddv1.UpgradeStatus) {
	b.T.Helper()
	if got := b.s.Status().Upgrade; !proto.Equal(got, want) {
		b.T.Fatalf("Status reported the upgrade {%v}, want {%v}", got, want)
	}
}

func TestUpgradeFinishRequiresEveryMember(t *testing.T) {
	t.Parallel()
	for previous, limit := range map[string]uint32{"0.3.0": version.V030, "0.4.0": version.V040, "0.5.0": version.V050} {
		b, release := newHeldBench(t, limit)
		for version, want := range map[string]string{"": "n2 did not report", previous: "n2 runs an earlier release"} {
			release.Store(version)
			got := b.Once(finishSubject, `{}`)
			if got.Code() != coorddv1.CodeChangeInProgress || !strings.Contains(got.Object("error").Str("message"), want) {
				t.Errorf("upgrade.finish returned %v, want CHANGE_IN_PROGRESS with %q", got, want)
			}
			b.wantUpgrade(&coorddv1.UpgradeStatus{RollbackRelease: previous})
		}

		b.request("lock.take.job", `{"metadata":{"once":"k"}}`).Coded(t, "") // ends the backups of 0.3.0 on 0.4.0
		release.Store("dev")
		got := b.Once(finishSubject, `{}`)
		if warns := got.Str("warning") != ""; got.Str("previous_release") != previous || warns != (previous == "0.3.0") {
			t.Errorf("upgrade.finish returned %v, want release %s and a warning only after 0.3.0", got, previous)
		}
		b.wantUpgrade(&coorddv1.UpgradeStatus{Finished: true})
		if got := b.s.sm.version.Load(); got != version.Current {
			t.Errorf("the state has version %d after the finish, want %d", got, version.Current)
		}

		release.Store("")
		if got := b.Once(finishSubject, `{}`); got.Code() != "" || got.Str("previous_release") != "" {
			t.Errorf("a second upgrade.finish returned %v, want success without a previous release", got)
		}
	}
}

func TestLeaderCompletesAnInterruptedFinish(t *testing.T) {
	t.Parallel()
	b, _ := newHeldBench(t, version.V030)
	b.node.setLimit(machine.CommandVersion)
	testenv.Eventually(t, "the state to have the finished version", func() bool {
		return b.s.sm.version.Load() == version.Current
	})
}

func TestLeaderCompletesOnlyTheFinishOfAnEarlierRelease(t *testing.T) {
	t.Parallel()
	b, release := newHeldBench(t, version.V040)
	release.Store("dev")
	// The first limit lacks the second step of the finish. A leader of 0.4.0 has recorded the other.
	for _, limit := range []uint32{version.V050, version.V040} {
		b.node.setLimit(limit)
		testenv.Eventually(t, "both steps of the finish", func() bool {
			secret, _ := b.s.Secret()
			return secret != nil && b.s.sm.finished050() && b.node.LowestVersion() >= version.V050
		})
		if got := max(b.s.sm.version.Load(), b.node.LowestVersion()); got != version.V050 {
			t.Errorf("the leader continued from limit %d to version %d, want %d", limit, got, version.V050)
		}
		b.wantUpgrade(&coorddv1.UpgradeStatus{RollbackRelease: "0.5.0"})
	}
}

func TestFinishAfter050HasNoBackupWarning(t *testing.T) {
	t.Parallel()
	b, release := newHeldBench(t, version.V050)
	release.Store("dev")
	if got := b.Once(finishSubject, `{}`); got.Str("previous_release") != "0.5.0" || got.Str("warning") != "" {
		t.Errorf("upgrade.finish without job records returned %v, want release 0.5.0 and no warning", got)
	}
}

func TestRequestAboveTheLimitNamesTheCommand(t *testing.T) {
	t.Parallel()
	b, _ := newHeldBench(t, version.V030)
	got := b.Once("coord.admin.v1.quota.set", `{"namespace":"a","holds":"1"}`)
	if got.Code() != coorddv1.CodeBusy || !strings.Contains(got.Object("error").Str("message"), "coordd upgrade finish") {
		t.Errorf("quota.set returned %v, want BUSY with the command", got)
	}
}

// A cluster of 0.4.0 that has used no format of that release is still readable by 0.3.0.
func TestRequestWithoutEffectKeepsTheFormat(t *testing.T) {
	t.Parallel()
	b, _ := newHeldBench(t, version.V040)
	opened := b.request("session.open", `{}`)
	session := `"session":"` + opened.Str("session") + `","secret":"` + opened.Str("secret") + `"`
	clock := `"clock":"` + time.Now().UTC().Format(time.RFC3339) + `"`
	for _, request := range [][3]string{
		{"coord.admin.v1.fence.advance", `{"above":"3000000000",` + clock + `}`, coorddv1.CodeBadRequest},
		{"coord.admin.v1.quota.set", `{"namespace":"a","reset":true}`},
		{base + "job.forget.x", `{` + session + `,"seq":1}`},
		{base + "shard.forget", `{` + session + `,"seq":2,"group":"g"}`},
		{base + "lock.unmark.x", `{` + session + `,"seq":3,"key":"2026-01-01T00:00:00Z/cron/24h","by_time":true}`},
		{base + "lock.take.busy", `{}`},
		{base + "lock.take.busy", `{"wait":"0s","metadata":{"once":"k"}}`, coorddv1.CodeLocked},
		{base + "batch", `{` + session + `,"commands":[{"seq":4,"verb":"job.forget","name":"x"}]}`},
	} {
		b.Once(request[0], request[1]).Coded(t, request[2])
		if got := b.s.sm.version.Load(); got > version.V030 {
			t.Fatalf("%s wrote an entry of version %d, want at most %d", request[0], got, version.V030)
		}
	}
	b.request("lock.take.job", `{"metadata":{"once":"k"}}`).Coded(t, "")
	if !b.s.sm.jobsEnabled.Load() {
		t.Error("the first job was granted with job records disabled, want them enabled")
	}
	if got := b.Once("coord.admin.v1.fence.advance", `{"above":"1000",`+clock+`}`); got.Str("fence") != "1000" {
		t.Errorf("fence.advance returned %v, want fence 1000", got)
	}
}
