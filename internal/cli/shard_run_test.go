package cli

import (
	"testing"
	"time"

	"github.com/coordd/coordd/internal/cli/supervise"
)

func TestShardCommandSucceedsOnlyAfterWork(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		end     supervise.Result
		took    time.Duration
		success bool
	}{
		"batch":           {supervise.Result{}, time.Second, true},
		"immediate exit":  {supervise.Result{}, time.Millisecond, false},
		"slow failure":    {supervise.Result{Code: 1}, time.Hour, false},
		"failed renewals": {supervise.Result{Lost: true}, time.Hour, false},
	} {
		if err := shardCommandError(test.end, test.took, false); (err == nil) != test.success {
			t.Errorf("%s: shardCommandError returned %v, want success = %t", name, err, test.success)
		}
	}
}
