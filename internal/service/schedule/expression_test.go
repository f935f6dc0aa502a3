package schedule

import (
	"fmt"
	"strings"
	"testing"
	"time"

	cron "github.com/netresearch/go-cron"
)

// checkNext compares consecutive results of Next with want, and checks that Run agrees with them.
func checkNext(t *testing.T, expr, zone, after, layout, want string) {
	t.Helper()
	s := mustParse(t, expr, zone)
	at := instant(t, after)
	var got []string
	for range strings.FieldsSeq(want) {
		at = s.Next(at)
		got = append(got, at.Format(layout))
		if due, _ := s.Run(at.Add(10 * time.Second)); !due.Equal(at) {
			t.Errorf("%q: Run returned %v, want %v", expr, due, at)
		}
	}
	if strings.Join(got, " ") != want {
		t.Errorf("%q: Next returned %v after %s, want [%s]", expr, got, after, want)
	}
}

func TestParseFallsBackToDebianRules(t *testing.T) {
	t.Parallel()
	for expr, want := range map[string]string{
		"*/60 * * * *":        "2027-01-01T01:00 2027-01-01T02:00",
		"*/90 * * * *":        "2027-01-01T01:00 2027-01-01T02:00",
		"*/60 * * * * *":      "2027-01-01T00:01 2027-01-01T00:02",
		"5-10/30 * * * *":     "2027-01-01T00:05 2027-01-01T01:05",
		"0 */24 * * *":        "2027-01-02T00:00 2027-01-03T00:00",
		"0 */24 * * 7":        "2027-01-03T00:00 2027-01-10T00:00",
		"0 0 1 */12 *":        "2028-01-01T00:00 2029-01-01T00:00",
		"0 9 */100,1-7 * MON": "2027-01-04T09:00 2027-02-01T09:00 2027-03-01T09:00 2027-04-05T09:00",
		"0 9 2,*/100 * MON":   "2027-01-01T09:00 2027-01-02T09:00 2027-01-04T09:00",
		"*/60 22-2,5 * * *":   "2027-01-01T05:00 2027-01-02T05:00",
		"0 */24 9 * fri-mon":  "2027-01-09T00:00 2027-02-09T00:00",
		"0 0 30 2 1,*":        "2027-02-01T00:00 2027-02-02T00:00",
		"0 0 29 feb */8":      "2032-02-29T00:00 2060-02-29T00:00 2088-02-29T00:00 2128-02-29T00:00",
	} {
		checkNext(t, expr, "", "2027-01-01T00:00:00Z", "2006-01-02T15:04", want)
		wantWarning := expr == "*/90 * * * *"
		if warning := mustParse(t, expr, "").Warning(); (warning != "") != wantWarning {
			t.Errorf("%q: Warning returned %q, want a warning: %t", expr, warning, wantWarning)
		}
	}
}

func TestParseSelectsFirstValueOfLargeStep(t *testing.T) {
	t.Parallel()
	for expr, plain := range map[string]string{
		"30/30 * * * * *":        "30 * * * * *",
		"0 30/30 * * * ?":        "0 30 * * * *",
		"30/30 * * * *":          "30 * * * *",
		"59/1 * * * *":           "59 * * * *",
		"5,45/90,0/20 * * * *":   "0,5,20,40,45 * * * *",
		"0 0/24 * * *":           "0 0 * * *",
		"0 12/12 * * *":          "0 12 * * *",
		"0 0 16/16 * *":          "0 0 16 * *",
		"0 0 1 JUL/6 *":          "0 0 1 7 *",
		"0 0 * * 1/7":            "0 0 * * 1",
		"0 0 0 ? * sat/2":        "0 0 * * 6",
		"*/60 */60 */24 ? * mon": "0 0 * * 1",
		"0 0 0 */31 */12 ?":      "0 0 1 1 *",
		"5/20 */24 * * *":        "5,25,45 0 * * *",
		"30/30 22-2 */2 * mon":   "30 22-2 */2 * mon",
	} {
		got, _, err := parseExpression(expr)
		if err != nil {
			t.Errorf("parseExpression(%q) returned %v, want the times of %q", expr, err, plain)
		} else if timesOf(got) != timesOf(parseLibrary(plain)) {
			t.Errorf("parseExpression(%q) returned %+v, want the times of %q", expr, got, plain)
		}
	}
}

func TestNextFollowsDaylightSavingRules(t *testing.T) {
	t.Parallel()
	const (
		berlin = "Europe/Berlin"
		spring = "2027-03-28T01:00:00+01:00"
		autumn = "2027-10-31T01:00:00+02:00"
	)
	for _, c := range []struct{ expr, zone, after, want string }{
		{"30 2 * * *", berlin, spring, "28T03:00+02 29T02:30+02"},
		{"15,45 2 * * *", berlin, spring, "28T03:00+02 28T03:45+02 29T02:15+02"},
		{"0 2,3 * * *", berlin, spring, "28T03:00+02 29T02:00+02"},
		{"30 2-3/24 * * *", berlin, spring, "28T03:00+02 29T02:30+02"},
		{"*/60 * * * *", berlin, spring, "28T03:00+02 28T04:00+02"},
		{"0,30 2 * * *", berlin, autumn, "31T02:00+02 31T02:30+02 01T02:00+01"},
		{"30 2 * * *", berlin, "2027-10-31T02:10:00+01:00", "01T02:30+01"},
		{"30 2-3/24 * * *", berlin, autumn, "31T02:30+02 01T02:30+01"},
		{"*/60 * * * *", berlin, autumn, "31T02:00+02 31T02:00+01 31T03:00+01"},
		{"0 */24 * * *", "America/Santiago", "2027-09-04T12:00:00Z", "05T01:00-03 06T00:00-03"},
	} {
		checkNext(t, c.expr, c.zone, c.after, "02T15:04-07", c.want)
	}
}

func TestSpaceInFieldIsReported(t *testing.T) {
	t.Parallel()
	for expr, want := range map[string]string{
		"0 9, 17 * * *":      `write "0 9,17 * * *"`,
		"0 9 ,17 * * *":      `write "0 9,17 * * *"`,
		"0,\t15 9 * * *":     `write "0,15 9 * * *"`,
		"0 9 * * 1, 5":       `write "0 9 * * 1,5"`,
		"30/30 9, 17 * * *":  `write "30/30 9,17 * * *"`,
		"0 9, * * *":         "a comma without a value",
		"0 9 * * 1,":         "a comma without a value",
		"0 0 9 * * ,1":       "a comma without a value",
		"0 9, 12, 17 * * *":  `the space in "9, 12," starts a new field`,
		"0 9 , 17 * * *":     "starts a new field",
		"0 9 * * mon, fri":   `the space in "mon, fri"`,
		"0 9 - 17 * * *":     "starts a new field",
		"*/ 5 * * * *":       `the space in "*/ 5"`,
		"0 0 9, 17 * * 1 -5": "starts a new field",
	} {
		s, err := Parse(expr, "")
		got := fmt.Sprint(err)
		if err == nil {
			got = s.Warning()
		}
		if !strings.Contains(got, want) {
			t.Errorf("Parse(%q) reported %q, want %q", expr, got, want)
		}
	}
}

func TestWarningNamesDifferenceFromDebian(t *testing.T) {
	t.Parallel()
	for expr, want := range map[string]string{
		"0 0 */2 * mon":      "cron requires both",
		"0 0 1-7 * */7":      "cron requires both",
		"0 0 1-31 * */2":     "cron requires both",
		"0 0 5,* * mon":      "every day",
		"0 22-2 * * *":       "descending range",
		"0 0 * * mon-sun":    "descending range",
		"0 0 1 nov-feb,6 *":  "descending range",
		"*-5/2 * * * *":      `cron ignores "-5/2"`,
		"@weekly":            "",
		"0 0 */2 * *":        "",
		"0 0 */1 * mon":      "",
		"0 0 1-31/2 * mon":   "",
		"0 22-2,0-23 * * *":  "",
		"0 0 31-1,1 feb,4 *": "", // the descending range adds only a day that these months lack
		"0 0 0 */2 * mon":    "", // Debian's cron rejects this expression and the next
		"5/20 22-2 * * *":    "",
	} {
		got := mustParse(t, expr, "").Warning()
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%q: Warning returned %q, want %q", expr, got, want)
		}
	}
}

// sameMatches searches the calendar, so that the result does not depend on timesOf.
func sameMatches(a, b cron.SpecSchedule) bool {
	if a.Minute&^starBit != b.Minute || a.Hour&^starBit != b.Hour {
		return false
	}
	for _, s := range []*cron.SpecSchedule{&a, &b} {
		s.Minute = 1
		s.Hour = 1
	}
	for at := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC); at.Year() <= 2028; at = a.Next(at) {
		if !a.Next(at).Equal(b.Next(at)) {
			return false
		}
	}
	return true
}

func TestWarningAppearsExactlyIfTimesDiffer(t *testing.T) {
	t.Parallel()
	for _, expr := range generatedExpressions()[:400] {
		released := parseReleased(expr)
		if released == nil {
			continue
		}
		texts := strings.Fields(expr)
		debian, _, err := parseDebian(texts)
		want := err == nil && len(texts) == 5 && !sameMatches(*released, *debian)
		if got := mustParse(t, expr, "").Warning(); (got != "") != want {
			t.Errorf("%q: Warning returned %q, want a warning: %t", expr, got, want)
		}
	}
}

func TestParseErrorsNameFieldAndRemedy(t *testing.T) {
	t.Parallel()
	for expr, want := range map[string]string{
		"0 0 L * *":       `day of month field: "L" is not a number from 1 to 31`,
		"0 0 15W * *":     `day of month field: "15W" is not a number from 1 to 31`,
		"0 0 * * 5#2":     `unsupported text "#2": use only values, ranges, lists and steps`,
		"0 0 * * monday":  `day of week field: "monday" is not a number from 0 to 7 or a name such as sun`,
		"H * * * *":       `minute field: "H" is not a number from 0 to 59`,
		"*/0 * * * *":     `minute field: step "0" is not a positive number`,
		"30/30 0 L * *":   `day of month field: "L" is not a number from 1 to 31`,
		"* * * *":         "expected 5 fields, or 6 with seconds first, but found 4",
		"*/60 22-2 * * *": "the expression never matches",
		"@reboot":         "unsupported macro: use @hourly, @daily, @weekly, @monthly or @yearly",
	} {
		if _, err := Parse(expr, ""); err == nil || !strings.HasSuffix(err.Error(), `": `+want) {
			t.Errorf("Parse(%q) returned %v, want %q", expr, err, want)
		}
	}
}

func TestStepBeyondFieldCausesWarning(t *testing.T) {
	t.Parallel()
	for expr, want := range map[string]string{
		"*/90 * * * *": "minute field", "0 */36 * * *": "hour field", "*/61 * * * * *": "second field",
		"5/90 * * * *": "minute field", "0 0 */45 * *": "day of month field", "0 0 * * */14": "day of week field",
		"*/60 * * * *": "", "0 */24 * * *": "", "30/30 * * * *": "", "0 9 */100,1-7 * mon": "", "0 0 1 */12 *": "",
	} {
		got := mustParse(t, expr, "").Warning()
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("Warning of %q returned %q, want %q", expr, got, want)
		}
	}
}
