package cli

import (
	"errors"
	"strings"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/health"
)

func TestMemberCanStopErrorCodes(t *testing.T) {
	t.Parallel()
	type nodes = []*coorddv1.NodeStatus
	for _, c := range []struct {
		stop       string
		change     func(nodes)
		code, text string
	}{
		{"n9", func(nodes) {}, coorddv1.CodeNotFound, "the members are n1, n2, n3"},
		{"n1", func(n nodes) { standby(n, "n2", "n3") }, coorddv1.CodeLastVoter, "cannot elect a leader"},
		{"n1", func(n nodes) { n[2].DiskFreeBytes = 0 }, coorddv1.CodeBusy, "n3 has a full disk"},
		{"n1", func(n nodes) { n[0].Tls = &coorddv1.TLSStatus{ReloadError: "wrong key"} }, coorddv1.CodeBusy, "wrong key. Correct the files"},
		{"n1", func(n nodes) { n[0].UnusableFiles = []string{health.Unchecked} }, coorddv1.CodeBusy, "has not finished checking"},
		{"n1", func(n nodes) { n[0].UnusableFiles = []string{health.UsersFile} }, coorddv1.CodeBusy,
			"n1 could not start again with its users file. The previous credentials remain in force"},
	} {
		all := healthy(time.Now())
		c.change(all)
		err := checkStop(health.Assess(all), c.stop)
		if f, ok := errors.AsType[*failure](err); !ok || f.code != c.code || !strings.Contains(err.Error(), c.text) {
			t.Errorf("checkStop(%s) returned %v, want the code %s and %q", c.stop, err, c.code, c.text)
		}
	}
}

// Unusable files must block neither the restart of another member, nor the chart's hook for a pod
// that is already being deleted.
func TestUnusableFilesLeaveQuorumHealthy(t *testing.T) {
	t.Parallel()
	all := healthy(time.Now())
	all[0].UnusableFiles = []string{health.UsersFile}
	c := health.Assess(all)
	if err := checkStop(c, "n2"); err != nil {
		t.Errorf("checkStop(n2) returned %v, want no error", err)
	}
	if err := c.CheckStop("n1"); err != nil {
		t.Errorf("CheckStop(n1) returned %v, want no error", err)
	}
}
