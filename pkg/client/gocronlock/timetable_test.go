package gocronlock

import (
	"strings"
	"testing"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/coordd/coordd/internal/service/schedule"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestTranslateRewritesOnlyFieldsThatDiffer(t *testing.T) {
	t.Parallel()
	for expr, want := range map[string]string{
		"@daily":               "@daily",
		"*/5 9-17 * * mon-fri": "*/5 9-17 * * mon-fri",
		"0 0 */2 * *":          "0 0 */2 * *",
		"0 */24 * * *":         "0 0 * * *",
		"*/60 5/60 * * * *":    "0 5 * * * *",
		"0 9 */100,2-3 * MON":  "0 9 1,2,3 * MON",
		"0 9 */10 * MON":       "0 9 1,11,21,31 * 1",
		"0 */24 * * 1/2":       "0 0 * * 1,3,5",
		"0 0 * * 1/2":          "0 0 * * 1/2", // keeps the keys of release 0.3.0
		"0 0 * * 1/6":          "0 0 * * 1/6",
	} {
		table, err := newTimetable(Job{Cron: expr})
		if err != nil || table.expr != want {
			t.Errorf("newTimetable(%q) returned %q and %v, want %q", expr, table.expr, err, want)
		}
	}
}

func TestTranslationMatchesTimesOfGocron(t *testing.T) {
	t.Parallel()
	for _, clock := range []string{"0 2", "*/60 */24", "5/60 3-4/2,7", "*/60 0 0/12"} {
		for day := range strings.FieldsSeq("* ? 1 1-31 */1 */2 */31 */100,1-7 5,* 20/15") {
			for weekday := range strings.FieldsSeq("* ? mon 0-6 */2 */7 */8 1,* 1/2 2/2 1/6 6/1 5/9 1-5/5 0,1/2") {
				checkTranslation(t, clock+" "+day+" * "+weekday)
			}
		}
	}
}

func checkTranslation(t *testing.T, expr string) {
	parsed, err := parser.Parse(Job{Cron: expr}.zonedCron())
	testenv.Must(t, err)
	translated, addsSunday := translate(expr, parsed.(*cron.SpecSchedule))
	server, err := schedule.Parse(translated, "")
	testenv.Must(t, err)
	if warning := server.Warning(); warning != "" {
		t.Errorf("%q: Warning returned %q, want none", expr, warning)
	}
	at := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	for range 40 {
		want := parsed.Next(at)
		at = server.Next(at)
		extraSunday := addsSunday && at.Before(want) && at.Weekday() == time.Sunday
		if !at.Equal(want) && !extraSunday {
			t.Fatalf("%q as %q: Next returned %v, want %v", expr, translated, at, want)
		}
	}
}
