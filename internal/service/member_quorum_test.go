package service

import (
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/pkg/raft"
)

func TestRemainingVotersMustKeepQuorum(t *testing.T) {
	t.Parallel()
	// Each letter is a voter, a standby or a learner, in upper case if it responds. The first leaves.
	for members, want := range map[string]string{
		"V":     "<nil>",
		"VV":    "<nil>",
		"VVV":   "<nil>",
		"vVV":   "<nil>",
		"VVVv":  "<nil>",
		"LVv":   "<nil>",
		"VVv":   "1 of 2 voters healthy and 2 required; start, replace or remove n3 first",
		"VVvL":  "1 of 2 voters healthy",
		"VVVvv": "2 of 4 voters healthy and 3 required; start, replace or remove n4, n5 first",
		"VSSv":  "only standbys respond",
	} {
		var c raft.Configuration
		var responded []raft.MemberID
		for i, kind := range members {
			id := raft.MemberID(i + 1)
			c.Members = append(c.Members, raft.Member{ID: id, Name: fmt.Sprint("n", i+1), Learner: kind == 'L', Standby: kind == 'S'})
			if kind != 'v' {
				responded = append(responded, id)
			}
		}
		if err := checkRemainingVoters(&c, 1, responded); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("removing the first of %s: got %v, want %q", members, err, want)
		}
	}
}
