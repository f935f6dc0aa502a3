//go:build integration

package daemon_test

import (
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

func TestCertificateExpiryEndsConnections(t *testing.T) {
	t.Parallel()
	n := startWorkloadNode(t)
	const lifetime = 20 * time.Second // long enough to connect on a busy machine
	logins := map[string]*openLogin{
		"leaf": n.open(t, n.ca.Issue(t, lifetime, billingName), "leaf"),
		"intermediate": n.open(t,
			testenv.SignCertificate(t, n.ca, testenv.CATemplate(lifetime)).Issue(t, time.Hour, billingName), "intermediate"),
	}
	testenv.Must(t, n.NATS().RecheckCertificates()) // a reload must keep the deadlines
	for name, o := range logins {
		o.expectEnded(t)
		o.idle.send(listLocks).expectReconnect(503, "a request with the expired "+name)
		lock := n.dial(t, n.ca.Issue(t, time.Hour, billingName)).expect(200, "GET /api/v1/locks/"+name)
		if !strings.Contains(lock, "queued-owner") {
			t.Errorf("reading the lock returned %s, want the queue position to remain for a retry", lock)
		}
	}
}
