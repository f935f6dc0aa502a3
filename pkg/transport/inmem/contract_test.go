package inmem_test

import (
	"context"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/inmem"
	"github.com/coordd/coordd/pkg/transport/transporttest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// contractConfig returns the configuration of a transport in the conformance suite.
func contractConfig(o transporttest.Options) inmem.Config {
	return inmem.Config{Address: o.Address, JournalExpiry: time.Hour, Observer: o.Observer, Logger: o.Logger}
}

// contract runs the conformance suite.
func contract(t *testing.T) {
	transporttest.Run(t, func(testing.TB) transporttest.Harness {
		network := inmem.NewNetwork()
		return transporttest.Harness{
			New: func(_ testing.TB, o transporttest.Options) transporttest.Tested {
				return network.New(contractConfig(o))
			},
			Holes: func(t testing.TB) []string {
				third := network.New(inmem.Config{})
				if err := third.Start(transporttest.NewRecorder(transport.Identity{Member: 3})); err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { third.Close(context.Background()) })
				network.Isolate(3)
				return []string{third.Addr()}
			},
			Cut:  network.Cut,
			Heal: network.Heal,
		}
	})
}
