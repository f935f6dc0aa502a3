package cli

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/health"
)

func TestPreStopWaitsOnlyIfQuorumNeedsMember(t *testing.T) {
	t.Parallel()
	// The first member stops.
	for states, want := range map[string]error{
		"up":                 nil,
		"up up up":           nil,
		"up up up up down":   nil,
		"down up up":         nil,
		"removed up up down": nil,
		"learner up up down": nil,
		"up up down":         errQuorumNeedsMember,
		"up up learner":      errQuorumNeedsMember,
		"up up up down down": errQuorumNeedsMember,

		// "hook" is a member whose pod is deleted too.
		"up hook hook":               nil,
		"up hook down":               errAllStopping,
		"up hook stopping":           errAllStopping,
		"up hook hook down down":     errAllStopping,
		"up hook up down down":       errQuorumNeedsMember,
		"up hook learner":            errQuorumNeedsMember,
		"up hook silent":             errQuorumNeedsMember,
		"up up stopping":             errQuorumNeedsMember,
		"up hook stopping down down": errAllStopping,
	} {
		var members []*coorddv1.Member
		var nodes []*coorddv1.NodeStatus
		var heard []*coorddv1.PeerStatus
		inHook := map[string]bool{}
		for i, state := range strings.Fields(states) {
			member := &coorddv1.Member{Name: fmt.Sprint("n", i), Role: "voter"}
			if state == "learner" {
				member.Role = state
			}
			if state != "removed" {
				members = append(members, member)
			}
			inHook[member.Name] = state == "hook"
			if state == "silent" { // only the leader has contact
				heard = append(heard, &coorddv1.PeerStatus{Name: member.Name, Connected: true})
			} else if state != "down" {
				nodes = append(nodes, &coorddv1.NodeStatus{Name: member.Name, Reachable: true, Leader: "n1",
					NatsConnected: true, DiskFreeBytes: 1 << 30, Stopping: state == "stopping"})
			}
		}
		nodes[0].Members = members
		for _, n := range nodes {
			if n.Name == n.Leader {
				n.Role = "leader"
				n.Peers = heard
			}
		}
		err := checkPodStop(health.Assess(nodes), "n0", func(name string) bool { return inHook[name] })
		if !errors.Is(err, want) {
			t.Errorf("checkPodStop for the members %q returned %v, want %v", states, err, want)
		}
	}
}

func TestPreStopLimitsItsWait(t *testing.T) {
	t.Parallel()
	unreachable := errors.New("unreachable")
	for _, c := range []struct {
		afterMinute error
		want        time.Duration
	}{
		{nil, time.Minute + preStopPollInterval},
		{unreachable, time.Minute + preStopOutageTimeout},
		{errAllStopping, time.Minute + preStopTogetherTimeout},
		{errQuorumNeedsMember, time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			err := awaitSafeStop(t.Context(), time.Hour, func() error {
				if time.Since(start) <= time.Minute {
					return errQuorumNeedsMember
				}
				return c.afterMinute
			})
			if got := time.Since(start); got != c.want || !errors.Is(err, c.afterMinute) {
				t.Errorf("awaitSafeStop returned %v after %v, want %v after %v", err, got, c.afterMinute, c.want)
			}
		})
	}
}

// A new pod has the name of the pod whose hook sent the notice.
func TestStopNoticeExpires(t *testing.T) {
	t.Parallel()
	var notices stopNotices
	notices.received.Store("recent", time.Now())
	notices.received.Store("old", time.Now().Add(-stopNoticeTTL))
	for name, want := range map[string]bool{"recent": true, "old": false, "none": false} {
		if got := notices.has(name); got != want {
			t.Errorf("has(%q) returned %t, want %t", name, got, want)
		}
	}
}
