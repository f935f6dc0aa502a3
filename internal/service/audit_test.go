package service

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/audit"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
)

// auditLines receives the lines of an audit log.
type auditLines chan string

func (l auditLines) Write(p []byte) (int, error) {
	l <- string(p)
	return len(p), nil
}

func (l auditLines) expect(t *testing.T, want string) {
	t.Helper()
	select {
	case got := <-l:
		if !strings.Contains(got, want) {
			t.Fatalf("the next audit record is %q, want %q", got, want)
		}
	case <-time.After(testenv.Timeout):
		t.Fatalf("the audit log has no further record, want %q", want)
	}
}

func TestAuditReportsUnknownAfterLostLeadership(t *testing.T) {
	t.Parallel()
	lines := make(auditLines, 16)
	lost := fmt.Errorf("test: %w", raft.ErrLeadershipLost)
	b := newBench(t, Limits{}, Timing{}, func(n *fakeNode, c *Config) {
		members := &fakeMembers{node: n, broken: lost}
		c.Members = members
		c.MemberID = members.IDOf
		c.Audit = audit.New(audit.NewLogger(lines, false, nil), nil)
		n.config.Store(&raft.Configuration{Members: []raft.Member{{ID: 1, Name: "n1", Address: "127.0.0.1:1001"}}})
	})
	const forceRelease = "coord.admin.v1.lock.force-release.default.x"
	b.node.held.Store(true)
	check(t, b.Conn.Publish(forceRelease, []byte(`{"fence":"1"}`)))
	lines.expect(t, "requested") // before the entry is applied
	b.node.resume()
	lines.expect(t, "completed")

	b.node.reject.Store(&lost)
	for subject, body := range map[string]string{
		forceRelease:                   `{"fence":"1"}`,
		"coord.admin.v1.member.add":    `{"name":"n2","address":"127.0.0.1:1002"}`,
		"coord.v1.default.id.delete.x": `{"session":"1","seq":"1"}`,
		"coord.v1.default.batch":       `{"session":"1","commands":[{"seq":1,"verb":"id.delete","name":"x"}]}`,
	} {
		check(t, b.Conn.Publish(subject, []byte(body)))
		lines.expect(t, "requested")
		lines.expect(t, "result=UNKNOWN index=0")
	}
}

func TestAuditIgnoresRetriesDuringSlowSnapshot(t *testing.T) {
	t.Parallel()
	lines := make(auditLines, 16)
	log := audit.New(audit.NewLogger(lines, false, nil), nil)
	written, finish := context.WithCancel(t.Context())
	defer finish()
	dir := t.TempDir()
	b := newBench(t, Limits{}, Timing{}, func(_ *fakeNode, c *Config) {
		c.Audit = log
		c.Scratch = func() (*os.File, error) { return os.CreateTemp(dir, "") }
		c.SaveSnapshot = func(_ context.Context, w io.Writer, _ uint32) (uint64, error) {
			<-written.Done()
			_, err := io.WriteString(w, "state")
			return 7, err
		}
	})
	for range 3 {
		check(t, b.Conn.Publish("coord.admin.v1.snapshot.save", []byte(`{"snapshot":"a"}`)))
	}
	lines.expect(t, "requested")
	testenv.Eventually(t, "the retries to arrive", func() bool { return b.s.admission.InFlight(verb.Admin) == 3 })
	finish()
	testenv.Eventually(t, "the requests to end", func() bool { return b.s.admission.InFlight(verb.Admin) == 0 })
	lines.expect(t, "result=OK index=7")
	log.Close(testenv.Timeout)
	if len(lines) > 0 {
		t.Errorf("the log has the further record %q, want one pair", <-lines)
	}
}
