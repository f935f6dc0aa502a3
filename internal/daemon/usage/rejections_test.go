package usage

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestRejectedNamespaceKeepsItsSeries(t *testing.T) {
	t.Parallel()
	f := newFixture()
	f.RateExceeded("private")
	f.expect(t, "rate_rejections_total", byNamespace{"*": 1})

	f.add("idle", 1, 100) // the default quota exposes names
	f.RateExceeded("a")
	f.Overloaded("b")
	f.expect(t, "rate_rejections_total", byNamespace{"*": 1, "a": 1, "b": 0})
	f.expect(t, "overload_rejections_total", byNamespace{"*": 0, "a": 0, "b": 1})

	f.all = nil
	f.NamesAllowed = true
	f.RateExceeded("a")
	f.RateExceeded("c")
	f.expect(t, "rate_rejections_total", byNamespace{"*": 1, "a": 2, "b": 0, "c": 1})
}

func TestRejectionLogNamesEveryNamespaceInTurn(t *testing.T) {
	t.Parallel()
	f := newFixture()
	var log strings.Builder
	f.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
	now := time.Now()
	f.now = func() time.Time { return now }
	for window := 1; window <= 2; window++ {
		for i := range 4 * logLines {
			f.Overloaded(fmt.Sprint("ns", i/2))
		}
		if got := strings.Count(log.String(), "\n"); got != window*logLines {
			t.Errorf("the log has %d lines after %d windows, want %d", got, window, window*logLines)
		}
		now = now.Add(logWindow)
	}
	if want := fmt.Sprintf("namespace=ns%d cause=overload", 2*logLines-1); !strings.Contains(log.String(), want) {
		t.Errorf("the log lacks %q", want)
	}
}
