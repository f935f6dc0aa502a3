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
	} {
		var members []*coorddv1.Member
		var nodes []*coorddv1.NodeStatus
		for i, state := range strings.Fields(states) {
			member := &coorddv1.Member{Name: fmt.Sprint("n", i), Role: "voter"}
			if state == "learner" {
				member.Role = state
			}
			if state != "removed" {
				members = append(members, member)
			}
			if state != "down" {
				nodes = append(nodes, &coorddv1.NodeStatus{Name: member.Name, Reachable: true, Leader: "n1",
					NatsConnected: true, DiskFreeBytes: 1 << 30})
			}
		}
		nodes[0].Members = members
		for _, n := range nodes {
			if n.Name == n.Leader {
				n.Role = "leader"
			}
		}
		if err := checkPodStop(health.Assess(nodes), "n0"); !errors.Is(err, want) {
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
