package gocronlock

import "testing"

func TestGocronLimitWorkerIsDetected(t *testing.T) {
	t.Parallel()
	if err := checkLimitWorker(occupiesLimitedSlot); err != nil {
		t.Errorf("checkLimitWorker returned %q, want nil; update limitWorker in gocron_private.go", err)
	}
	if err := checkLimitWorker(func() bool { return calledBy("renamedWorker") }); err == nil {
		t.Error("checkLimitWorker for another function returned nil, want an error")
	}
}
