package flagvalue

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/coordd/coordd/internal/base/duration"
	"github.com/coordd/coordd/internal/base/scalar"
	"github.com/coordd/coordd/internal/protocol/natsconn"
)

// Strict replaces pflag's parser of f, so that integers are decimal even with leading zeros, and
// lists accept any separator.
func Strict(f *pflag.Flag) {
	switch f.Value.(type) {
	case reader, *List:
		return // already wrapped
	}
	if list, ok := f.Value.(pflag.SliceValue); ok {
		f.Value = &List{SliceValue: list, Value: f.Value}
	} else if f.Value.Type() == "duration" {
		f.Value = reader{f.Value, durationReader(f.DefValue)}
	} else if read := readers[f.Value.Type()]; read != nil {
		f.Value = reader{f.Value, read}
	}
}

// Trim makes a string flag ignore surrounding whitespace, which editors and Windows line endings
// leave behind.
func Trim(f *pflag.Flag) {
	if f.Value.Type() == "string" {
		f.Value = reader{f.Value, func(text string) (string, error) { return text, nil }}
	}
}

// Enum makes f match the words case-insensitively.
func Enum(f *pflag.Flag, words []string) { f.Value = enumValue{f.Value, words} }

// IsInteger reports whether text is a decimal integer.
func IsInteger(text string) bool {
	_, err := scalar.Integer(text)
	return err == nil
}

// Texts returns the values of a flag: the items of a list, the keys and values of a map, or else
// the single value.
func Texts(f *pflag.Flag) []string {
	switch v := f.Value.(type) {
	case pflag.SliceValue:
		return v.GetSlice()
	case *Metadata:
		return slices.AppendSeq(slices.Collect(maps.Keys(*v.pairs)), maps.Values(*v.pairs))
	}
	return []string{f.Value.String()}
}

// Cause strips pflag's error prefix, which repeats the flag name and value. It points out a variable
// in the value.
func Cause(err error) error {
	var invalid *pflag.InvalidValueError
	switch {
	case !errors.As(err, &invalid):
		return err
	case scalar.MayHaveVariable(invalid.GetValue()):
		return fmt.Errorf("%w; %s", invalid.Unwrap(), scalar.VariableWarning("the value"))
	}
	return invalid.Unwrap()
}

// readers maps a flag type to a function that validates a value and normalizes it for pflag.
var readers = map[string]func(string) (string, error){
	"int": scalar.Integer, "int32": scalar.Integer, "int64": scalar.Integer,
	"uint": normalizeUnsigned, "uint16": normalizeUnsigned, "uint32": normalizeUnsigned, "uint64": normalizeUnsigned,
	"float64": normalizeDecimal, "bool": normalizeBool,
}

// reader passes a flag's value through read before setting it.
type reader struct {
	pflag.Value
	read func(string) (string, error)
}

func (r reader) Set(text string) error {
	text, err := r.read(strings.TrimSpace(text))
	if err != nil {
		return err
	}
	if r.Value.Set(text) != nil { // the syntax is valid, so the value overflowed
		return errRange
	}
	return nil
}

var errRange = errors.New("value out of range")

var decimalPattern = regexp.MustCompile(`^[+-]?([0-9]+(\.[0-9]*)?|\.[0-9]+)([eE][+-]?[0-9]+)?$`)

// normalizeUnsigned is like scalar.Integer but rejects negative numbers.
func normalizeUnsigned(text string) (string, error) {
	text, err := scalar.Integer(text)
	if err == nil && text[0] == '-' {
		return "", errors.New("must not be negative")
	}
	return text, err
}

func normalizeDecimal(text string) (string, error) {
	if !decimalPattern.MatchString(text) {
		return "", errors.New("must be a number, such as 0.5")
	}
	return text, nil
}

// ParseDuration parses the value of a duration flag.
func ParseDuration(text string) (time.Duration, error) { return parseDuration(text, false) }

// parseDuration suggests milliseconds for a number without a unit if the setting is usually short, or
// if the number is too large to mean minutes.
func parseDuration(text string, isShort bool) (time.Duration, error) {
	d, err := duration.Parse(strings.TrimSpace(text))
	digits, integerErr := scalar.Integer(text)
	switch {
	case err == nil || integerErr != nil:
		return d, err
	case isShort || len(digits) >= len("1000"):
		return 0, fmt.Errorf("missing unit: use %sms for milliseconds or %ss for seconds", digits, digits)
	}
	return 0, fmt.Errorf("missing unit: use %ss for seconds or %sm for minutes", digits, digits)
}

// durationReader converts a duration to nanoseconds, because pflag does not parse days.
func durationReader(defaultText string) func(string) (string, error) {
	usual, err := duration.Parse(defaultText)
	isShort := err == nil && usual > 0 && usual < time.Second
	return func(text string) (string, error) {
		d, err := parseDuration(text, isShort)
		return fmt.Sprintf("%dns", d.Nanoseconds()), err
	}
}

func normalizeBool(text string) (string, error) {
	value, err := scalar.Bool(text)
	return strconv.FormatBool(value), err
}

// enumValue is an enum flag that matches its words case-insensitively.
type enumValue struct {
	pflag.Value
	words []string
}

func (w enumValue) Set(text string) error {
	text = strings.TrimSpace(text)
	if i := slices.IndexFunc(w.words, func(word string) bool { return strings.EqualFold(word, text) }); i >= 0 {
		text = w.words[i]
	}
	return w.Value.Set(text)
}

// List is a list flag that splits its value with natsconn.SplitList.
type List struct {
	pflag.SliceValue
	pflag.Value
	changed bool // the first Set replaces the default
}

// Set implements pflag.Value.
func (l *List) Set(text string) error {
	items := natsconn.SplitList(text)
	if l.changed {
		items = append(l.GetSlice(), items...)
	}
	l.changed = true
	return l.Replace(items)
}
