package usage

import (
	"strings"
	"time"
)

const (
	// maxRejected limits the namespaces that have their own series because of a rejection.
	maxRejected = 1000
	// keepRejected is how long after its last rejection a namespace cannot lose its series to another.
	keepRejected = time.Hour

	// The log has one line per namespace and cause in each logWindow, and at most logLines in total.
	logWindow = time.Minute
	logLines  = 100
)

var causes = [numCounters]string{quotaRejections: "quota", rateRejections: "rate", overloadRejections: "overload"}

// QuotaExceeded counts a command that failed with QUOTA.
func (n *Namespaces) QuotaExceeded(ns string) { n.reject(ns, quotaRejections) }

// RateExceeded counts a request that exceeded the rate of its namespace or its client.
func (n *Namespaces) RateExceeded(ns string) { n.reject(ns, rateRejections) }

// Overloaded counts a request that failed with BUSY because a shared pool or queue was full.
func (n *Namespaces) Overloaded(ns string) { n.reject(ns, overloadRejections) }

func (n *Namespaces) reject(ns string, counter int) {
	if ns == "" {
		ns = others
	}
	now := n.now()
	n.mu.Lock()
	n.countsOf(ns)[counter]++
	if at := n.rejected[ns]; at != nil {
		*at = now
	} else if n.totals[ns] != nil && ns != others && len(n.rejected) < maxRejected {
		n.rejected[strings.Clone(ns)] = new(now) // the series must outlast a drop in usage
	}
	report := n.logged.Allow(now, ns, causes[counter])
	n.mu.Unlock()
	if report {
		n.Logger.Warn("rejecting requests of a namespace", "namespace", ns, "cause", causes[counter])
	}
}

// nameRejectedLocked selects the namespaces with pending rejections. A namespace stays selected until
// another one needs its place, so that its counters do not restart.
func (n *Namespaces) nameRejectedLocked() {
	now := n.now()
	swept := false
	for ns, c := range n.pending {
		if c[quotaRejections]+c[rateRejections]+c[overloadRejections] == 0 {
			continue
		}
		if len(n.rejected) >= maxRejected && !swept {
			swept = true
			for quiet, at := range n.rejected {
				if now.Sub(*at) >= keepRejected {
					delete(n.rejected, quiet)
				}
			}
		}
		if len(n.rejected) < maxRejected {
			n.rejected[ns] = new(now)
		}
	}
}
