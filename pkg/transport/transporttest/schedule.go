package transporttest

import (
	"cmp"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/transport/internal/tier"
)

// process keeps the tests with the short timeout (brief) apart from the other tests of all suites
// in the process. On a loaded machine, tests that move megabytes delay every goroutine by more than
// that timeout, so that healthy members cannot connect until those tests end.
var process sync.RWMutex

// schedule runs the tests of one suite.
type schedule struct {
	suite   *testing.T
	harness func(testing.TB) Harness
	brief   []func()
}

// add adds a test whose transports have the given Options.Silence; 0 means endless.
func (s *schedule) add(name string, silence time.Duration, timed bool, test func(*testing.T, Harness)) {
	run := func() {
		s.suite.Run(name, func(t *testing.T) {
			if timed {
				tier.RealTime(s.suite, t)
			}
			if silence != brief {
				t.Parallel()
				process.RLock()
				t.Cleanup(process.RUnlock)
			}
			h := s.harness(t)
			h.silence = cmp.Or(silence, endless)
			test(t, h)
		})
	}
	if silence == brief {
		s.brief = append(s.brief, run)
	} else {
		run() // waits in t.Parallel until the suite's function returns
	}
}

// runBrief runs the tests with the short timeout. They mostly wait, so they run concurrently.
func (s *schedule) runBrief() {
	process.Lock()
	defer process.Unlock()
	var group sync.WaitGroup
	for _, run := range s.brief {
		group.Go(run)
	}
	group.Wait()
}
