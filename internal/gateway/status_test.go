package gateway

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

func TestMergeActivityFillsGapsAndDropsCatchUp(t *testing.T) {
	t.Parallel()
	// history returns samples from the given step on, each as a rate and a latency.
	history := func(first int, samples ...[2]int) *coorddv1.Activity {
		a := &coorddv1.Activity{Step: durationpb.New(5 * time.Second)}
		for i, s := range samples {
			a.Samples = append(a.Samples, &coorddv1.ActivitySample{At: timestamppb.New(time.Unix(int64(5*(first+i)), 0)),
				LocksPerS: float64(s[0]), CommitP99: durationpb.New(time.Duration(s[1]))})
		}
		return a
	}
	restarted := history(2, [2]int{900, 3})
	paused := history(0, [2]int{10, 1}, [2]int{0, 0}, [2]int{30, 3})
	leader := history(0, [2]int{10, 1}, [2]int{20, 2}, [2]int{30, 4})
	var got string
	for _, s := range mergeActivity(restarted, []*coorddv1.Activity{paused, nil, leader}).GetSamples() {
		got += fmt.Sprintf("%d: %v %v; ", s.GetAt().GetSeconds(), s.GetLocksPerS(), s.GetCommitP99().AsDuration())
	}
	if want := "0: 10 1ns; 5: 20 2ns; 10: 30 4ns; "; got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

func TestHealthNeedsNoLoginOrLeader(t *testing.T) {
	t.Parallel()
	led := NodeHealth{HasLeader: true, HadLeader: true}
	for _, tc := range []struct {
		health           NodeHealth
		noQuorum, cutOff bool
		tokens           []string
		want             string
	}{
		{health: led, want: `{"state":"SERVING","leader_contact":"0s","login":false}`},
		{health: NodeHealth{HasLeader: true, Stalled: true}, want: `{"state":"STALLED","login":false}`},
		{health: led, cutOff: true, tokens: []string{"t"}, want: `{"state":"PARTITIONED","leader_contact":"0s","login":true}`},
		{health: NodeHealth{HadLeader: true, LeaderContact: time.Second}, want: `{"state":"ELECTING","leader_contact":"1s","login":false}`},
		{health: NodeHealth{HasUsers: true}, noQuorum: true, cutOff: true, want: `{"state":"NO_QUORUM","login":true}`},
	} {
		g := New(Config{Health: func() NodeHealth { return tc.health }, NoQuorum: func() bool { return tc.noQuorum }, CutOff: func() bool { return tc.cutOff }})
		g.SetTokens(NewTokens(tc.tokens, nil))
		w := httptest.NewRecorder()
		g.ServeHTTP(w, httptest.NewRequest(http.MethodGet, Base+"/health", nil))
		g.Close()
		if got := strings.TrimSpace(w.Body.String()); w.Code != http.StatusOK || got != tc.want {
			t.Errorf("got %d %s, want %s", w.Code, got, tc.want)
		}
	}
}
