package schedule

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	cron "github.com/netresearch/go-cron"
)

// field describes one position of an expression.
type field struct {
	name      string
	low, high int
	names     []string // names of the values, starting at low
}

var fields = [...]field{
	{"second", 0, 59, nil},
	{"minute", 0, 59, nil},
	{"hour", 0, 23, nil},
	{"day of month", 1, 31, nil},
	{"month", 1, 12, strings.Fields("jan feb mar apr may jun jul aug sep oct nov dec")},
	{"day of week", 0, 7, strings.Fields("sun mon tue wed thu fri sat")},
}

// listItem captures the first value, "-last" and "/step" at the start of a list.
var listItem = regexp.MustCompile(`^(?:\*|([[:alnum:]]+)(-[[:alnum:]]*)?)(/[[:alnum:]]*)?`)

// parseDebian applies the rules of Debian's cron 3.0pl1, extended by an optional field for seconds:
//
//   - A step may exceed its range, and then selects the first value.
//   - A descending range is empty.
//   - Both day fields must match if one starts with an asterisk. Otherwise either may match.
//   - Text that follows a field's list is ignored. parseDebian returns the first such text.
func parseDebian(texts []string) (walls *cron.SpecSchedule, ignored string, err error) {
	if len(texts) == len(fields)-1 {
		texts = append([]string{"0"}, texts...)
	}
	if len(texts) != len(fields) {
		return nil, "", fmt.Errorf("expected 5 fields, or 6 with seconds first, but found %d", len(texts))
	}
	var sets [len(fields)]uint64
	for i, f := range fields {
		set, rest, err := f.parseList(texts[i])
		if err != nil {
			return nil, "", fmt.Errorf("%s field: %w", f.name, err)
		}
		sets[i] = set
		ignored = cmp.Or(ignored, rest)
	}
	return &cron.SpecSchedule{
		Second:         sets[0],
		Minute:         sets[1],
		Hour:           sets[2],
		Dom:            sets[3],
		Month:          sets[4],
		Dow:            cron.NormalizeDOW(sets[5]),
		DowOrDom:       texts[3][0] != '*' && texts[5][0] != '*',
		Location:       time.UTC,
		MaxSearchYears: searchYears,
	}, ignored, nil
}

// parseList returns the bit set of the list at the start of text, and the remaining text.
func (f field) parseList(text string) (set uint64, rest string, err error) {
	for more := true; more; {
		item := listItem.FindStringSubmatch(text)
		if item == nil {
			return 0, "", fmt.Errorf("expected a value or *, but found %.20q", text)
		}
		values, err := f.parseItem(item[1], item[2], item[3])
		if err != nil {
			return 0, "", err
		}
		set |= values
		text, more = strings.CutPrefix(text[len(item[0]):], ",")
	}
	return set, text, nil
}

// parseItem returns the bit set for the captures of listItem.
func (f field) parseItem(firstText, lastText, stepText string) (set uint64, err error) {
	first := f.low
	last := f.high
	if firstText != "" {
		first, err = f.parseValue(firstText)
		if err != nil {
			return 0, err
		}
		last = first
	}
	if lastText != "" {
		last, err = f.parseValue(lastText[1:])
		if err != nil {
			return 0, err
		}
	}
	step := 1
	if stepText != "" {
		step, err = strconv.Atoi(stepText[1:])
		if err != nil || step < 1 {
			return 0, fmt.Errorf("step %.20q is not a positive number", stepText[1:])
		}
		if firstText != "" && lastText == "" {
			return 0, fmt.Errorf("step %d has no range: write %d-%d/%d", step, first, f.high, step)
		}
	}
	for value := first; value <= last; value++ {
		if (value-first)%step == 0 {
			set |= 1 << value
		}
	}
	return set, nil
}

func (f field) parseValue(text string) (int, error) {
	if i := slices.Index(f.names, strings.ToLower(text)); i >= 0 {
		return f.low + i, nil
	}
	value, err := strconv.Atoi(text)
	switch {
	case err == nil && f.low <= value && value <= f.high:
		return value, nil
	case f.names != nil:
		return 0, fmt.Errorf("%.20q is not a number from %d to %d or a name such as %s", text, f.low, f.high, f.names[0])
	}
	return 0, fmt.Errorf("%.20q is not a number from %d to %d", text, f.low, f.high)
}
