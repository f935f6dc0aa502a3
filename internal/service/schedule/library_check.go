package schedule

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// ErrLibrary means that the program links a version of the cron library that would compute other
// job keys than the releases of coordd.
var ErrLibrary = errors.New("incompatible version of github.com/netresearch/go-cron")

// libraryVersion is the version in go.mod.
const libraryVersion = "v0.19.0"

// libraryError compares results instead of versions, so that it detects a replaced module and
// accepts a harmless upgrade.
var libraryError = sync.OnceValue(func() error { return checkLibrary(librarySamples()) })

// sample is a set of expressions with the checksum of their released results. Never update a
// checksum for another version of the library: stored job keys depend on these results.
type sample struct {
	subject     string
	expressions []string
	describe    func(w io.Writer, s *Schedule)
	checksum    uint32
}

func librarySamples() []sample {
	macros := strings.Fields("@yearly @annually @monthly @weekly @daily @midnight @hourly")
	return []sample{
		{"the second field", fieldSamples(0, 0, 1, 30, 59), describeTimes, 0xa49abe6c},
		{"the minute field", fieldSamples(1, 0, 1, 30, 59), describeTimes, 0xf3ef6727},
		{"the hour field", fieldSamples(2, 0, 2, 22, 23), describeTimes, 0xf3bc7d0b},
		{"the day of month field", fieldSamples(3, 1, 2, 28, 31), describeTimes, 0x6d83da89},
		{"the month field", fieldSamples(4, 1, 2, 11, 12), describeTimes, 0x20aa0738},
		{"the day of week field", fieldSamples(5, 0, 1, 2, 5, 6, 7), describeTimes, 0xb0be9f84},
		{"combinations of the two day fields", daySamples(), describeTimes, 0xd2ac5dfb},
		{"macros", macros, describeTimes, 0x70c0c85a},
		{"the next and the previous time", []string{
			"* * * * * *", "*/20 5,59 * * * *", "30 2 * * *", "0 0 * * 0", "59 23 31 * *", "0 0 1 1 *", "0 0 29 2 *",
			"0 9 13 * 5", "0 9 */10 * 1", "0 9 ? 3,11 1-5", "0 0 */28 2 */8",
		}, describeSearch, 0xf441d34d},
	}
}

func checkLibrary(samples []sample) error {
	for _, s := range samples {
		if s.compute() != s.checksum {
			return fmt.Errorf("%w: its results for %s would change job keys; build the server with version %s",
				ErrLibrary, s.subject, libraryVersion)
		}
	}
	return nil
}

func (s sample) compute() uint32 {
	sum := crc32.NewIEEE()
	for _, expr := range s.expressions {
		walls, _, err := parseExpression(expr)
		fmt.Fprintln(sum, expr, err == nil)
		if err == nil {
			s.describe(sum, &Schedule{wallSchedule: walls})
		}
	}
	return sum.Sum32()
}

// fieldSamples returns expressions with every form of list item in one field.
func fieldSamples(position int, values ...int) (expressions []string) {
	f := fields[position]
	spans := []string{"*", "?"}
	for _, first := range values {
		spans = append(spans, strconv.Itoa(first))
		for _, last := range values {
			spans = append(spans, fmt.Sprintf("%d-%d", first, last))
		}
	}
	items := slices.Concat(f.names, []string{"1,3-4,6", "5-1/60,3", "1,,2"})
	if f.names != nil {
		items = append(items, strings.ToUpper(f.names[5]+"-"+f.names[1]))
	}
	for _, span := range spans {
		for _, step := range []string{"", "/1", "/2", "/3", "/7", "/60"} {
			items = append(items, span+step)
		}
	}
	for _, item := range items {
		texts := slices.Repeat([]string{"*"}, len(fields))
		texts[position] = item
		expressions = append(expressions, strings.Join(texts, " "))
	}
	return expressions
}

func daySamples() (expressions []string) {
	for day := range strings.FieldsSeq("* ? */1 */2 */31 13 1-31 5,* *,5") {
		for weekday := range strings.FieldsSeq("* ? */1 */2 */8 5 0-6 1,*") {
			expressions = append(expressions, "30 2 "+day+" * "+weekday)
		}
	}
	return expressions
}

func describeTimes(w io.Writer, s *Schedule) {
	t := timesOf(s.wallSchedule)
	b := fmt.Appendln(nil, t.seconds, t.minutes, t.hours)
	for _, month := range t.days {
		for _, days := range month {
			b = append(strconv.AppendUint(b, days, 16), ' ')
		}
	}
	fmt.Fprintf(w, "%s\n", b)
}

// describeSearch needs no time zone, because the library searches only in UTC.
func describeSearch(w io.Writer, s *Schedule) {
	for _, year := range []int{2027, 2099} { // 2100 is not a leap year
		start := time.Date(year, time.December, 31, 23, 59, 0, 0, time.UTC).Unix()
		later := start
		earlier := start
		for range 8 {
			later = s.wallFrom(later) + 1
			earlier = s.wallUpTo(earlier) - 1
			fmt.Fprintln(w, later, earlier)
		}
	}
}
