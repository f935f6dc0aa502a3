package flagvalue

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// ByteSize is a size in bytes, with an optional KiB, MiB or GiB suffix.
type ByteSize int64

// Type implements pflag.Value.
func (b *ByteSize) Type() string { return "bytes" }

// String implements pflag.Value.
func (b *ByteSize) String() string {
	for i, unit := range []string{"GiB", "MiB", "KiB"} {
		if n := int64(1) << (30 - 10*i); int64(*b) >= n && int64(*b)%n == 0 {
			return strconv.FormatInt(int64(*b)/n, 10) + unit
		}
	}
	return strconv.FormatInt(int64(*b), 10)
}

// Set implements pflag.Value.
func (b *ByteSize) Set(s string) error {
	s = strings.ToLower(strings.ReplaceAll(s, " ", ""))
	shift := 0
	for unit, by := range map[string]int{"kib": 10, "mib": 20, "gib": 30} {
		if rest, ok := strings.CutSuffix(s, unit); ok {
			s, shift = rest, by
		}
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < 0 || n > math.MaxInt64>>shift {
		return errors.New("must be a size, such as 65536, 64KiB, 10MiB or 1GiB")
	}
	*b = ByteSize(n << shift)
	return nil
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
