package flagvalue

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/coordd/coordd/internal/base/scalar"
)

// Size is a flag with the syntax of [scalar.Size].
type Size[T int | int64] struct {
	bytes   *T
	hasUnit bool
}

// SizeVar defines a size flag, whose default is the current value of bytes.
func SizeVar[T int | int64](f *pflag.FlagSet, bytes *T, name, usage string) *Size[T] {
	size := &Size[T]{bytes: bytes}
	f.Var(size, name, usage)
	return size
}

// Type implements pflag.Value.
func (s *Size[T]) Type() string { return "bytes" }

// String implements pflag.Value.
func (s *Size[T]) String() string { return scalar.SizeText(int64(*s.bytes)) }

// Set implements pflag.Value.
func (s *Size[T]) Set(text string) error {
	bytes, err := scalar.Size(text)
	if err != nil {
		return err
	}
	if int64(T(bytes)) != bytes {
		return errRange
	}
	*s.bytes = T(bytes)
	s.hasUnit = !IsInteger(text)
	return nil
}

// HasUnit reports whether the flag was set to more than a plain number.
func (s *Size[T]) HasUnit() bool { return s.hasUnit }

// Mebibytes makes an integer flag that counts MiB also accept a size with a unit, which rounds up.
func Mebibytes(f *pflag.Flag) {
	f.Value = reader{f.Value, func(text string) (string, error) {
		if count, err := scalar.Integer(text); err == nil {
			return count, nil
		}
		if _, err := normalizeDecimal(text); err == nil { // 1.5e0 would otherwise count bytes
			return "", errors.New("must be a whole number of MiB, or a size with a unit, such as 8MiB")
		}
		bytes, err := scalar.Size(text)
		return strconv.FormatUint((uint64(bytes)+1<<20-1)>>20, 10), err
	}}
}

// OffDuration is a duration flag that also accepts "off".
type OffDuration time.Duration

// Type implements pflag.Value.
func (d *OffDuration) Type() string { return "duration|off" }

// String implements pflag.Value.
func (d *OffDuration) String() string {
	if *d == 0 {
		return "off"
	}
	return time.Duration(*d).String()
}

// Set implements pflag.Value.
func (d *OffDuration) Set(s string) error {
	s = strings.TrimSpace(s)
	if strings.EqualFold(s, "off") {
		*d = 0
		return nil
	}
	v, err := ParseDuration(s)
	if err != nil {
		return fmt.Errorf("%w; use off to disable", err)
	}
	if v <= 0 {
		err = errors.New("must be positive or off")
	}
	*d = OffDuration(v)
	return err
}
