package audit

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// gatedBuffer blocks writes until open is closed.
type gatedBuffer struct {
	bytes.Buffer
	open chan struct{}
}

func (b *gatedBuffer) Write(p []byte) (int, error) {
	<-b.open
	return b.Buffer.Write(p)
}

func TestFloodsDoNotDisplaceAdminRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &gatedBuffer{open: make(chan struct{})}
		dropped := 0
		l := New(NewLogger(out, false, nil), func() { dropped++ })
		l.Record(Admin, "first", nil)
		synctest.Wait()
		for range Capacity + 3 {
			l.Record(Tenant, "tenant", nil)
		}
		for range anonymousPerSecond + 4 {
			l.Record(Anonymous, "login", nil)
		}
		l.Begin(Admin, nil)
		l.Close(time.Second) // returns although the output is blocked
		l.Record(Anonymous, "later", nil)
		close(out.open)
		synctest.Wait()
		counts := map[string]int{"tenant": Capacity, "login": anonymousPerSecond, "later": 1, "requested": 1, "result=UNKNOWN": 1}
		for text, want := range counts {
			if got := strings.Count(out.String(), text); got != want {
				t.Errorf("the log has %d records with %q, want %d", got, text, want)
			}
		}
		if dropped != 7 {
			t.Errorf("the log counted %d dropped records, want 7", dropped)
		}
	})
}

func TestTextCannotForgeRecordOrField(t *testing.T) {
	for reason, want := range map[string]string{
		"a\n[INFO] b":            `reason="a\n[INFO] b" now`,
		"a\r\u2028\x1b":          `reason="a\r\u2028\x1b" now`,
		`a\" user=root`:          `reason="a\\\" user=root" now`,
		"a user=root":            `reason="a user=root" now`,
		strings.Repeat("x", 600): `x…" now`,
	} {
		var out bytes.Buffer
		fields := Command("lock.force-release", "a", "b", &coorddv1.LockForceReleaseRequest{Reason: reason})
		NewLogger(&out, false, nil).Info("requested", fields...)
		if got := out.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, want) {
			t.Errorf("reason %q is logged as %q, want one line with %s", reason, got, want)
		}
	}
}

func TestOnlyLevelOffSuppressesRecords(t *testing.T) {
	for level, want := range map[hclog.Level]int{hclog.Debug: 1, hclog.Error: 1, hclog.Off: 0} {
		var out bytes.Buffer
		l := New(hclog.New(&hclog.LoggerOptions{Level: level, Output: &out}), nil)
		l.Record(Admin, "requested", nil)
		l.Close(time.Minute)
		if got := strings.Count(out.String(), "\n"); got != want {
			t.Errorf("a logger at level %s wrote %d records, want %d", level, got, want)
		}
	}
}

func TestFailedWriteIsReported(t *testing.T) {
	r, w := io.Pipe()
	r.Close()
	failures := 0
	NewLogger(w, true, func() { failures++ }).Info("requested")
	if failures != 1 {
		t.Errorf("a write to a closed pipe reported %d failures, want 1", failures)
	}
}
