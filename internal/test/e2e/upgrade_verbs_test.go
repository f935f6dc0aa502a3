//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/test/released"
	"github.com/coordd/coordd/internal/test/testenv"
)

// TestUpgradeVerbTableMatchesReleases sends an invalid request for each verb to each release. Exactly
// the verbs that the table gives to that release must have a responder.
func TestUpgradeVerbTableMatchesReleases(t *testing.T) {
	t.Parallel()
	forEachRelease(t, firstRelease, func(t *testing.T, r release) {
		c := newClusterWith(t, testenv.Plain(), r.binary(t), 1)
		c.start(c.Members...)
		nc, err := connectOperator(c.Profile, c.NATSURLs())
		testenv.Must(t, err)
		defer nc.Close()
		var earlier []string
		for _, other := range released.All() {
			if r.AtLeast(other.Version) {
				earlier = append(earlier, other.Version)
			}
		}
		// The leader may still be subscribing.
		testenv.Must(t, testenv.Poll("the verbs of the release", func() (mismatches error) {
			for _, v := range verb.All() {
				name := ""
				if v.Named {
					name = "x"
				}
				_, err := nc.Request(v.Subject("default", name), []byte("{"), testenv.Timeout)
				want := nats.ErrNoResponders
				if slices.Contains(earlier, version.Earliest(v.Since).Name) {
					want = nil
				}
				if !errors.Is(err, want) {
					mismatches = errors.Join(mismatches, fmt.Errorf("%s returned %v, want %v", v, err, want))
				}
			}
			return mismatches
		}))
	})
}
