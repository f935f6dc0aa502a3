package gocronlock

import (
	"errors"
	"fmt"
	"log/slog"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/robfig/cron/v3"
)

const (
	// Positions in an expression with seconds.
	dayField     = 3
	weekdayField = 5
	fieldCount   = 6

	// starBit is the parser's flag for a field that contains a plain asterisk.
	starBit = 1 << 63
	// maxExpressionBytes is the length of the longest expression that coordd accepts.
	maxExpressionBytes = 1024
)

// parser has the options of gocron.CronJob.
var parser = cron.NewParser(
	cron.SecondOptional | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor)

// timetable holds a job's scheduled times, as gocron computes them.
type timetable struct {
	every time.Duration
	spec  *cron.SpecSchedule
	expr  string // spec in coordd's dialect
}

func newTimetable(job Job) (timetable, error) {
	if job.Every != 0 {
		return timetable{every: job.Every}, nil
	}
	parsed, err := parser.Parse(job.zonedCron())
	spec, ok := parsed.(*cron.SpecSchedule)
	if !ok {
		return timetable{}, errors.Join(gocron.ErrCronJobParse, err)
	}
	if slices.Contains(setsOf(spec), 0) {
		return timetable{}, fmt.Errorf("%w: a field has no value", gocron.ErrCronJobInvalid)
	}
	expr, addsSunday := translate(job.Cron, spec)
	if len(expr) > maxExpressionBytes {
		return timetable{}, fmt.Errorf("the length exceeds %d bytes", maxExpressionBytes)
	}
	if addsSunday {
		slog.Warn("coordd: gocron does not run this job on Sundays, but coordd will report the job as overdue; "+
			"give the weekday step a range, as in 1-6/2", "lock", job.Name, "cron", job.Cron)
	}
	return timetable{spec: spec, expr: expr}, nil
}

// next returns the first scheduled time after the given time.
func (t timetable) next(after time.Time) time.Time {
	if t.every != 0 {
		return after.Truncate(t.every).Add(t.every)
	}
	if next := t.spec.Next(after); !next.IsZero() {
		return next
	}
	return after.AddDate(5, 0, 0) // the end of the parser's search
}

// sameOffset reports whether the schedule's zone has the same UTC offset at both times.
func (t timetable) sameOffset(a, b time.Time) bool {
	if t.spec == nil {
		return true
	}
	_, first := a.In(t.spec.Location).Zone()
	_, second := b.In(t.spec.Location).Zone()
	return first == second
}

// translate returns an expression to which every coordd release gives the meaning of spec, without
// a warning about Debian's cron.
//
// The exception is a weekday step such as 1/2, which ends at 6 in gocron but at 7 in coordd. Running
// schedulers derive their keys from that reading, so a translation would repeat runs in a rollout.
func translate(expr string, spec *cron.SpecSchedule) (translated string, addsSunday bool) {
	texts := strings.Fields(expr)
	if len(texts) == 1 { // a macro
		return expr, false
	}
	omitted := fieldCount - len(texts)
	texts = append(make([]string, omitted), texts...)
	sets := setsOf(spec)

	var rewrite []int
	for field, text := range texts {
		for item := range strings.SplitSeq(text, ",") {
			values := steppedValues(field, item)
			if bits.OnesCount64(values) == 1 && !strings.HasSuffix(item, "/1") { // the step exceeds its range
				rewrite = append(rewrite, field)
			}
			if field == weekdayField && values&(1<<7) != 0 && spec.Dow&1 == 0 {
				addsSunday = true
			}
		}
	}
	if addsSunday && len(rewrite) == 0 {
		return expr, true
	}
	for _, field := range rewrite {
		texts[field] = listOf(sets[field])
	}
	bothDaysInDebian := texts[dayField][0] == '*' || texts[weekdayField][0] == '*'
	bothDaysInGocron := (spec.Dom|spec.Dow)&starBit != 0
	if addsSunday || bothDaysInDebian != bothDaysInGocron {
		texts[dayField] = listOf(spec.Dom)
		texts[weekdayField] = listOf(spec.Dow)
	}
	return strings.Join(texts[omitted:], " "), false
}

// steppedValues returns the bit set that coordd selects for a valid list item, or 0 if the item has
// no step. Bit 7 of a weekday is Sunday.
func steppedValues(field int, item string) uint64 {
	span, stepText, _ := strings.Cut(item, "/")
	step, err := strconv.Atoi(stepText)
	if err != nil {
		return 0
	}
	texts := slices.Repeat([]string{"*"}, fieldCount)
	texts[field] = item
	parsed, err := parser.Parse(strings.Join(texts, " "))
	if err != nil {
		return 0
	}
	values := setsOf(parsed.(*cron.SpecSchedule))[field]
	if field == weekdayField && !strings.Contains(span, "-") && (7-bits.TrailingZeros64(values))%step == 0 {
		values |= 1 << 7
	}
	return values
}

func setsOf(s *cron.SpecSchedule) []uint64 {
	return []uint64{s.Second, s.Minute, s.Hour, s.Dom, s.Month, s.Dow}
}

func listOf(set uint64) string {
	if set&starBit != 0 {
		return "*"
	}
	var values []string
	for ; set != 0; set &= set - 1 {
		values = append(values, strconv.Itoa(bits.TrailingZeros64(set)))
	}
	return strings.Join(values, ",")
}
