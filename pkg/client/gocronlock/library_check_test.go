package gocronlock

import (
	"context"
	"strings"
	"testing"

	"github.com/go-co-op/gocron/v2"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

func TestLibrariesComputeReleasedResults(t *testing.T) {
	t.Parallel()
	for _, s := range librarySamples {
		if err := s.check(); err != nil {
			t.Errorf("the check of %q returned %q, want the released results in library_check.go", s.expr, err)
		}
	}
}

// This test must not be parallel, because it replaces libraryError.
func TestNewJobRejectsLibraryWithOtherResults(t *testing.T) {
	released := libraryError
	t.Cleanup(func() { libraryError = released })
	s, err := gocron.NewScheduler()
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, s.Shutdown()) })
	task := func(context.Context, *client.Job) error { return nil }
	for _, other := range []sample{
		{"@daily", "@daily", "2027-01-10 00:00:00"},
		{"@daily", "0 0 * * *", "2027-01-11 00:00:00"},
	} {
		libraryError = func() error { return checkLibraries([]sample{other}) }
		_, err := NewJob(s, new(client.Client), Job{Name: "report", Cron: "0 2 * * *", Task: task})
		if err == nil || !strings.Contains(err.Error(), "build with robfig/cron") {
			t.Errorf("NewJob with the sample %v returned %v, want an error with the library and the remedy", other, err)
		}
	}
	_, err = NewJob(s, new(client.Client), Job{Name: "report", Every: maxEvery, Task: task})
	if err != nil {
		t.Errorf("NewJob with an interval returned %q, want nil, because an interval needs no parser", err)
	}
}
