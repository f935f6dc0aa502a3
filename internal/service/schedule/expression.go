package schedule

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	cron "github.com/netresearch/go-cron"
)

const (
	// searchYears exceeds the longest interval: 40 years, for February 29 on a given weekday.
	searchYears = 41
	// starBit is the library's flag for a field that contains a plain asterisk.
	starBit = 1 << 63
)

// parser defines the meaning of every expression that it accepts. Job keys depend on that meaning,
// so the options must not change.
var parser = cron.MustNewParser(
	cron.SecondOptional | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor | cron.DowOrDom).
	WithMaxSearchYears(searchYears)

// parseExpression applies the library's rules, or Debian's if the library rejects the expression.
func parseExpression(expr string) (walls *cron.SpecSchedule, warning string, err error) {
	switch {
	case len(expr) > cron.MaxSpecLength:
		return nil, "", fmt.Errorf("the expression is longer than %d bytes", cron.MaxSpecLength)
	case strings.Contains(expr, "TZ="):
		return nil, "", errors.New("specify the time zone separately, not in the expression")
	case strings.HasPrefix(expr, "@every"):
		return nil, "", errors.New("interval expressions such as @every are not supported")
	}
	// The library's errors name its options, so parseDebian explains a rejection instead.
	if walls := parseLibrary(expr); walls != nil {
		return walls, cmp.Or(commaWarning(expr), debianWarning(expr, walls)), nil
	}
	if strings.HasPrefix(expr, "@") {
		return nil, "", errors.New("unsupported macro: use @hourly, @daily, @weekly, @monthly or @yearly")
	}
	walls, ignored, err := parseDebian(strings.Fields(expr))
	if err != nil {
		// Quartz and Spring combine large steps with forms that Debian's cron lacks, as in 30/30.
		plain := withoutLargeSteps(strings.Fields(expr))
		if walls := parseLibrary(strings.Join(plain, " ")); walls != nil {
			return walls, cmp.Or(commaWarning(expr), stepWarning(expr)), nil
		}
		_, _, plainErr := parseDebian(plain)
		return nil, "", cmp.Or(checkSpaces(expr), plainErr, err)
	}
	switch {
	case ignored != "":
		// Other schedulers give such text a meaning, as in 5#2, so ignoring it could skip runs.
		return nil, "", fmt.Errorf("unsupported text %.20q: use only values, ranges, lists and steps", ignored)
	case timesOf(walls).empty():
		return nil, "", errors.New("the expression never matches")
	}
	return walls, stepWarning(expr), nil
}

// parseLibrary returns nil if the library rejects expr, or if expr never matches.
func parseLibrary(expr string) *cron.SpecSchedule {
	parsed, err := parser.Parse(expr)
	walls, ok := parsed.(*cron.SpecSchedule)
	if err != nil || !ok || timesOf(walls).empty() || walls.Dom == 0 || walls.Dow == 0 {
		return nil
	}
	walls.Location = time.UTC
	if texts := strings.Fields(expr); strings.Contains(texts[len(texts)-1], "-") {
		walls.Dow = weekdaysOf(texts[len(texts)-1])
	}
	return walls
}

// weekdaysOf returns the bit set of a weekday field that the library has accepted.
func weekdaysOf(text string) (set uint64) {
	for item := range strings.SplitSeq(text, ",") {
		if days := wrappedWeekdays(item); days != 0 {
			set |= days
		} else if parsed, err := parser.Parse("* * * * " + item); err == nil { // an item may be empty
			set |= parsed.(*cron.SpecSchedule).Dow
		}
	}
	return set
}

// wrappedWeekdays returns the bit set of a descending range with a step, such as 5-1/2, and 0 for
// other items. Released keys count Sunday twice, as 7 and 0, but v0.19.0 of the library does not.
func wrappedWeekdays(item string) (set uint64) {
	const cycle = 8
	weekday := fields[len(fields)-1]
	span, stepText, _ := strings.Cut(item, "/")
	firstText, lastText, _ := strings.Cut(span, "-")
	first, firstErr := weekday.parseValue(firstText)
	last, lastErr := weekday.parseValue(lastText)
	step, stepErr := strconv.Atoi(stepText)
	if cmp.Or(firstErr, lastErr, stepErr) != nil || first <= last || step < 1 {
		return 0
	}
	for value := first; value <= last+cycle; value += step {
		set |= 1 << (value % cycle % 7)
	}
	return set
}

// withoutLargeSteps replaces each list item whose step reaches or exceeds its range with the
// range's first value.
func withoutLargeSteps(texts []string) []string {
	omitted := len(fields) - len(texts)
	if omitted != 0 && omitted != 1 {
		return texts
	}
	plain := make([]string, len(texts))
	for i, text := range texts {
		items := strings.Split(text, ",")
		for j, item := range items {
			items[j] = withoutLargeStep(i+omitted, item)
		}
		plain[i] = strings.Join(items, ",")
	}
	return plain
}

func withoutLargeStep(position int, item string) string {
	accepts := func(item string) bool {
		texts := slices.Repeat([]string{"*"}, len(fields))
		texts[position] = item
		return parseLibrary(strings.Join(texts, " ")) != nil
	}
	span, stepText, _ := strings.Cut(item, "/")
	step, err := strconv.Atoi(stepText)
	// The size is the library's only reason to reject a positive step of a valid range.
	if err != nil || step < 1 || accepts(item) || !accepts(span) {
		return item
	}
	first, _, _ := strings.Cut(span, "-")
	if first == "*" || first == "?" {
		return strconv.Itoa(fields[position].low)
	}
	return first
}

// spaceInField matches a space next to the separator of a list, a range or a step.
var spaceInField = regexp.MustCompile(`\S*[-,/]\s+\S+|\S+\s+[-,/]\S*`)

// checkSpaces names the likely cause of an invalid expression, or returns nil.
func checkSpaces(expr string) error {
	if text := spaceInField.FindString(expr); text != "" {
		return fmt.Errorf("the space in %.40q starts a new field: write lists, ranges and steps without spaces", text)
	}
	return nil
}

// commaWarning describes a field that starts or ends with a comma. The library ignores that comma,
// so a space in a list turns five fields into six valid ones.
func commaWarning(expr string) string {
	texts := strings.Fields(expr)
	if !slices.ContainsFunc(texts, func(text string) bool { return strings.Trim(text, ",") != text }) {
		return ""
	}
	joined := spaceAtComma.ReplaceAllString(expr, ",")
	if len(texts) == len(fields) && len(strings.Fields(joined)) == len(fields)-1 {
		return fmt.Sprintf("expression %.200q has six fields, with seconds first, because a space next to a comma "+
			"starts a new field: write %.200q for a list", expr, joined)
	}
	return fmt.Sprintf("expression %.200q has a comma without a value next to it: "+
		"add the missing value, or remove the comma", expr)
}

var spaceAtComma = regexp.MustCompile(`\b\s*,\s*\b`)

// stepWarning describes a step that exceeds the number of values in its field, as in */90. A step that
// equals that number gives the expected interval, and a step in a list is an idiom: */100,1-7.
func stepWarning(expr string) string {
	texts := strings.Fields(expr)
	for i, f := range fields[len(fields)-len(texts):] {
		_, stepText, _ := strings.Cut(texts[i], "/")
		step, err := strconv.Atoi(stepText)
		if err == nil && step > f.high-f.low+1 && !strings.Contains(texts[i], ",") {
			return fmt.Sprintf("expression %.200q: the step %d exceeds the range of the %s field (%d to %d), "+
				"so it selects only the first value; write that value, or use a smaller step", expr, step, f.name, f.low, f.high)
		}
	}
	return ""
}

// debianWarning explains how Debian's cron departs from walls, the library's reading of expr.
func debianWarning(expr string, walls *cron.SpecSchedule) string {
	texts := strings.Fields(expr)
	if len(texts) != 5 {
		return ""
	}
	debian, ignored, err := parseDebian(texts)
	if err != nil || timesOf(debian) == timesOf(walls) {
		return ""
	}
	sameDayRule := *debian
	sameDayRule.DowOrDom = eitherDay(walls)
	var cause string
	switch {
	case ignored != "":
		cause = fmt.Sprintf("cron ignores %.20q; remove that text", ignored)
	case timesOf(&sameDayRule) != timesOf(walls):
		cause = "coordd wraps a descending range around, but cron ignores the range; use ascending ranges"
	case eitherDay(walls):
		cause = "coordd requires either day field to match, but cron requires both; " +
			"replace the leading * with a range, or restrict only one day field"
	default:
		cause = "cron runs the job every day, because a day field lists * after another value; use * alone"
	}
	return fmt.Sprintf("expression %.200q matches other times in Debian's cron: %s", expr, cause)
}

// eitherDay reports whether one matching day field suffices.
func eitherDay(s *cron.SpecSchedule) bool { return s.DowOrDom && (s.Dom|s.Dow)&starBit == 0 }

// times is the canonical form of a set of wall times, as bit sets. Every date falls on every
// weekday in some year, so two nonempty sets are equal exactly if their forms are.
type times struct {
	seconds, minutes, hours uint64
	days                    [12][7]uint64 // days of the month, by month and weekday
}

func timesOf(s *cron.SpecSchedule) times {
	t := times{seconds: s.Second &^ starBit, minutes: s.Minute &^ starBit, hours: s.Hour &^ starBit}
	for month, length := range [12]int{31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31} {
		if s.Month&(1<<(month+1)) == 0 {
			continue
		}
		allDays := uint64(1)<<(length+1) - 2
		for weekday := range 7 {
			weekdayMatches := s.Dow&(1<<weekday) != 0
			switch {
			case weekdayMatches && eitherDay(s):
				t.days[month][weekday] = allDays
			case weekdayMatches || eitherDay(s):
				t.days[month][weekday] = allDays & s.Dom
			}
		}
	}
	return t
}

func (t times) empty() bool {
	return min(t.seconds, t.minutes, t.hours) == 0 || t.days == [12][7]uint64{}
}
