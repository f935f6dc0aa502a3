//go:build integration

package daemon_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// Only n1 has lease reads. The histogram of broadcast times counts the heartbeat rounds.
func TestLeaseReadsNeedFlagAndSurviveTransfers(t *testing.T) {
	t.Parallel()
	cfgs := nodetest.ClusterConfigs(t, 3)
	cfgs[0].LeaseReads = true
	nodes := nodetest.StartAll(t, cfgs)
	nodetest.WaitLeader(nodes)
	for _, turn := range []struct {
		leader *nodetest.Node
		lock   string
	}{{nodes[0], "a"}, {nodes[1], "b"}, {nodes[0], "c"}} {
		r := turn.leader
		rounds := func() float64 {
			got, _, err := scrape(http.DefaultClient, r.Config().HTTPListen)
			testenv.Must(t, err)
			return value(got["coordd_heartbeat_broadcast_seconds"])
		}
		callJSON(t, r, "coord.v1.default.lock.take."+turn.lock, `{"ttl":"600s","nonce":"`+turn.lock+`AAAAAAAAAAAAAAAAAAAAA==","secret":"AAAAAAAAAAAAAAAAAAAAAA=="}`)
		testenv.Eventually(t, "the expected number of heartbeat rounds", func() bool {
			nodetest.MakeLeader(r)
			const reads = 20
			before := rounds()
			for range reads {
				if got := r.As().Retry("GET /locks/"+turn.lock, ""); !strings.Contains(got.Body, `"HELD"`) {
					t.Fatalf("read after the grant: %v", got)
				}
			}
			if r.Config().LeaseReads {
				return rounds()-before < reads/2
			}
			return rounds()-before >= reads
		})
	}
}
