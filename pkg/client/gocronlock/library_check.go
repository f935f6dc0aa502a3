package gocronlock

import (
	"fmt"
	"sync"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/robfig/cron/v3"
)

// libraryError compares results instead of versions, so that it detects a replaced module and
// accepts a harmless upgrade.
var libraryError = sync.OnceValue(func() error { return checkLibraries(librarySamples) })

// sample is an expression with its released results. Never update them for another version of a
// library: coordd derives the job key from the translation and the start time.
type sample struct {
	expr       string
	translated string
	tenthRun   string // after the start of 2027
}

// The samples need no time zone, because coordd applies daylight saving time to the keys itself.
var librarySamples = []sample{
	{"@yearly", "@yearly", "2037-01-01 00:00:00"},
	{"@annually", "@annually", "2037-01-01 00:00:00"},
	{"@monthly", "@monthly", "2027-11-01 00:00:00"},
	{"@weekly", "@weekly", "2027-03-07 00:00:00"},
	{"@daily", "@daily", "2027-01-11 00:00:00"},
	{"@midnight", "@midnight", "2027-01-11 00:00:00"},
	{"@hourly", "@hourly", "2027-01-01 10:00:00"},
	{"*/25 5/20 * * * *", "*/25 5/20 * * * *", "2027-01-01 01:05:00"},
	{"10-50/15 2,14 * * *", "10-50/15 2,14 * * *", "2027-01-02 14:10:00"},
	{"*/60 0 */24 * * *", "0 0 0 * * *", "2027-01-11 00:00:00"},
	{"0 3-4/2,7 * * *", "0 3,7 * * *", "2027-01-05 07:00:00"},
	{"0 0 31 * *", "0 0 31 * *", "2028-05-31 00:00:00"},
	{"0 0 29 2 *", "0 0 29 2 *", "2064-02-29 00:00:00"},
	{"0 0 20/15 */5 *", "0 0 20 */5 *", "2030-01-20 00:00:00"},
	{"0 0 1 FEB-apr,dec *", "0 0 1 FEB-apr,dec *", "2029-03-01 00:00:00"},
	{"0 9 * * mon-fri", "0 9 * * mon-fri", "2027-01-14 09:00:00"},
	{"0 9 * * sun,SAT", "0 9 * * sun,SAT", "2027-01-31 09:00:00"},
	{"0 9 * * */2", "0 9 * * */2", "2027-01-17 09:00:00"},
	{"0 9 * * 1/2", "0 9 * * 1/2", "2027-01-22 09:00:00"},
	{"0 */24 * * 1/2", "0 0 * * 1,3,5", "2027-01-25 00:00:00"},
	{"0 9 13 * 5", "0 9 13 * 5", "2027-02-19 09:00:00"},
	{"0 9 ? * 5", "0 9 * * 5", "2027-03-05 09:00:00"},
	{"0 9 13 * ?", "0 9 13 * *", "2027-10-13 09:00:00"},
	{"0 9 */1 * 5", "0 9 */1 * 5", "2027-03-05 09:00:00"},
	{"0 9 */10 * 5", "0 9 1,11,21,31 * 5", "2027-02-05 09:00:00"},
	{"0 9 13 * */3", "0 9 13 * 0,3,6", "2027-01-23 09:00:00"},
	{"0 9 1-31 * 5", "0 9 1-31 * 5", "2027-01-10 09:00:00"},
	{"0 9 5,* * 5", "0 9 * * 5", "2027-03-05 09:00:00"},
}

func checkLibraries(samples []sample) error {
	for _, s := range samples {
		if err := s.check(); err != nil {
			return fmt.Errorf("incompatible version of github.com/robfig/cron/v3 or gocron, which could change job keys: "+
				"the expression %q: %w; build with robfig/cron v3.0.1 and gocron v2.23.2", s.expr, err)
		}
	}
	return nil
}

func (s sample) check() error {
	zoned := Job{Cron: s.expr}.zonedCron()
	parsed, err := parser.Parse(zoned)
	if err != nil {
		return err
	}
	spec, ok := parsed.(*cron.SpecSchedule)
	if !ok {
		return fmt.Errorf("the parser returned a %T", parsed)
	}
	if translated, _ := translate(s.expr, spec); translated != s.translated {
		return fmt.Errorf("its translation is %q instead of %q", translated, s.translated)
	}
	start := time.Date(2027, time.January, 1, 0, 0, 0, 0, time.UTC)
	scheduler := gocron.NewDefaultCron(true)
	if err := scheduler.IsValid(zoned, time.UTC, start); err != nil {
		return err
	}
	for _, next := range []func(time.Time) time.Time{spec.Next, scheduler.Next} {
		at := start
		for range 10 {
			at = next(at)
		}
		if got := at.UTC().Format(time.DateTime); got != s.tenthRun {
			return fmt.Errorf("its tenth run is at %s instead of %s", got, s.tenthRun)
		}
	}
	return nil
}
