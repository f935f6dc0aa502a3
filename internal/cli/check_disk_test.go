package cli

import (
	"strings"
	"testing"
	"time"
)

// TestCheckDiskThresholds tests both sides of each threshold.
func TestCheckDiskThresholds(t *testing.T) {
	t.Parallel()
	const timeout, ms = 200 * time.Millisecond, time.Millisecond
	for _, test := range []struct {
		p99, worst  time.Duration
		free        uint64
		fs          string
		sync, space checkResult
		fileSystem  checkResult
	}{
		{20 * ms, 100 * ms, 1 << 30, "ext4", checkOK, checkOK, checkOK},
		{20 * ms, 101 * ms, 1<<30 - 1, "tmpfs", checkWarn, checkWarn, checkWarn},
		{21 * ms, 21 * ms, 128 << 20, "overlay", checkWarn, checkWarn, checkWarn},
		{50 * ms, 50 * ms, 128<<20 - 1, "nfs4", checkWarn, checkFail, checkWarn},
		{51 * ms, 51 * ms, 0, "xfs", checkFail, checkFail, checkOK},
	} {
		r := &diskReport{p99: test.p99, worst: test.worst, FreeBytes: test.free, FileSystem: test.fs}
		r.evaluate(timeout)
		got := make(map[string]checkResult)
		for _, c := range r.Checks {
			got[c.Name] = c.Result
			if (c.Result == checkOK) != (c.Advice == "") {
				t.Errorf("%+v: want advice exactly when the check is not ok", c)
			}
		}
		if got["sync"] != test.sync || got["space"] != test.space || got["file-system"] != test.fileSystem {
			t.Errorf("%+v: %v", test, got)
		}
	}
}

func TestCheckDiskSkipsNearlyFullDisk(t *testing.T) {
	t.Parallel()
	if err := checkProbeSpace("data", 48<<20); err != nil {
		t.Error(err)
	}
	if err := checkProbeSpace("data", 48<<20-1); err == nil || !strings.Contains(err.Error(), "to reject writes") {
		t.Error(err)
	}
}
