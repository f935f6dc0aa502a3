package schedule

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	cron "github.com/netresearch/go-cron"
)

func TestLibraryComputesReleasedResults(t *testing.T) {
	t.Parallel()
	for _, s := range librarySamples() {
		if got := s.compute(); got != s.checksum {
			t.Errorf("the results for %s have the checksum %#x, want %#x; keep the released results in expression.go",
				s.subject, got, s.checksum)
		}
	}
}

func TestLibraryErrorRecommendsRequiredVersion(t *testing.T) {
	t.Parallel()
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Version}}", "github.com/netresearch/go-cron").Output()
	if got := strings.TrimSpace(string(out)); err != nil || got != libraryVersion {
		t.Errorf("go list returned %q and %v, want the libraryVersion of library_check.go, %s", got, err, libraryVersion)
	}
}

// This test must not be parallel, because it replaces the parser.
func TestParseRejectsLibraryWithOtherResults(t *testing.T) {
	releasedParser := parser
	releasedError := libraryError
	t.Cleanup(func() {
		parser = releasedParser
		libraryError = releasedError
	})
	// Without DowOrDom, both day fields must match.
	parser = cron.MustNewParser(
		cron.SecondOptional | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor)
	libraryError = func() error { return checkLibrary(librarySamples()) }
	_, err := Parse("@daily", "")
	if !errors.Is(err, ErrLibrary) || !strings.Contains(err.Error(), "the two day fields") {
		t.Errorf("Parse returned %v, want ErrLibrary for the day fields", err)
	}
}

func TestDescendingWeekdayRangeCountsSundayTwice(t *testing.T) {
	t.Parallel()
	for field, want := range map[string]string{
		"5-1/2":      "[Sunday Monday Friday Sunday]",
		"FRI-tue/3":  "[Sunday Friday Sunday Friday]",
		"7-2/2":      "[Sunday Monday Sunday Monday]",
		"3,,6-2/2":   "[Sunday Tuesday Wednesday Saturday]",
		"5-1/2,2-3,": "[Sunday Monday Tuesday Wednesday]",
	} {
		s := mustParse(t, "0 0 * * "+field, "")
		at := instant(t, "2027-01-02T12:00:00Z") // a Saturday
		var days []time.Weekday
		for range 4 {
			at = s.Next(at)
			days = append(days, at.Weekday())
		}
		if got := fmt.Sprint(days); got != want {
			t.Errorf("Next for the weekdays %s returned %s, want %s", field, got, want)
		}
	}
}
