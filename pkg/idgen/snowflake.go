package idgen

import (
	"fmt"
	"time"
)

// Capacity of the time-ordered layouts.
const (
	// SnowflakeWorkers is the number of worker IDs in a Snowflake.
	SnowflakeWorkers = 1 << snowflakeWorkerBits
	// SnowflakeSteps is the number of Snowflake IDs per worker and millisecond.
	SnowflakeSteps = 1 << snowflakeStepBits
	// Int53Workers is the number of worker IDs in an Int53.
	Int53Workers = 1 << int53WorkerBits
	// Int53Steps is the number of Int53 IDs per worker and millisecond.
	Int53Steps = 1 << int53StepBits
)

const (
	snowflakeWorkerBits, snowflakeStepBits = 10, 12
	int53WorkerBits, int53StepBits         = 6, 6
)

// Snowflake is a 63-bit ID that sorts by time: 41 bits of milliseconds since Epoch, a 10-bit worker
// ID, and a 12-bit step that orders the worker's IDs within the millisecond. Uniqueness requires
// exclusive use of the worker during that millisecond, which is guaranteed by a leased Rectangle
// rather than by the clock. A Snowflake is encoded as a JSON string.
type Snowflake int64

// Int53 is like Snowflake but stays below 2^53, so a JavaScript number represents it exactly. It
// has 41 bits of milliseconds since Epoch, a 6-bit worker ID and a 6-bit step. An Int53 is encoded
// as a JSON number.
type Int53 int64

// NewSnowflake builds a Snowflake from its fields. It returns ErrTimeOverflow for a time before
// Epoch or after LastMilli, and ErrOverflow if worker or step is out of range. It does not
// allocate.
func NewSnowflake(millis int64, worker, step int) (Snowflake, error) {
	t := uint64(millis - Epoch)
	if t>>41 != 0 || uint(worker) >= SnowflakeWorkers || uint(step) >= SnowflakeSteps {
		return 0, timedRangeError("snowflake", millis, worker, SnowflakeWorkers, step)
	}
	return Snowflake(t<<(snowflakeWorkerBits+snowflakeStepBits) | uint64(worker)<<snowflakeStepBits | uint64(step)), nil
}

// NewInt53 builds an Int53 from its fields. It returns the same errors as NewSnowflake.
func NewInt53(millis int64, worker, step int) (Int53, error) {
	t := uint64(millis - Epoch)
	if t>>41 != 0 || uint(worker) >= Int53Workers || uint(step) >= Int53Steps {
		return 0, timedRangeError("int53", millis, worker, Int53Workers, step)
	}
	return Int53(t<<(int53WorkerBits+int53StepBits) | uint64(worker)<<int53StepBits | uint64(step)), nil
}

func timedRangeError(layout string, millis int64, worker, workers, step int) error {
	switch {
	case uint64(millis-Epoch)>>41 != 0:
		return fmt.Errorf("%s: %s is not between %s and %s: %w",
			layout, stamp(millis), stamp(Epoch), stamp(LastMilli), ErrTimeOverflow)
	case uint(worker) >= uint(workers):
		return fmt.Errorf("%s: invalid worker %d (layout has %d workers): %w", layout, worker, workers, ErrOverflow)
	}
	return fmt.Errorf("%s: invalid step %d: %w", layout, step, ErrOverflow)
}

func stamp(millis int64) string { return time.UnixMilli(millis).UTC().Format(time.RFC3339Nano) }

// Millis returns the ID's time in Unix milliseconds.
func (s Snowflake) Millis() int64 {
	return int64(uint64(s)>>(snowflakeWorkerBits+snowflakeStepBits)) + Epoch
}

// Time returns the ID's time, in UTC.
func (s Snowflake) Time() time.Time { return time.UnixMilli(s.Millis()).UTC() }

// Worker returns the ID's worker.
func (s Snowflake) Worker() int { return int(s >> snowflakeStepBits & (SnowflakeWorkers - 1)) }

// Step returns the counter that orders the IDs of one worker and millisecond.
func (s Snowflake) Step() int { return int(s & (SnowflakeSteps - 1)) }

// Millis returns the ID's time in Unix milliseconds.
func (n Int53) Millis() int64 { return int64(uint64(n)>>(int53WorkerBits+int53StepBits)) + Epoch }

// Time returns the ID's time, in UTC.
func (n Int53) Time() time.Time { return time.UnixMilli(n.Millis()).UTC() }

// Worker returns the ID's worker.
func (n Int53) Worker() int { return int(n >> int53StepBits & (Int53Workers - 1)) }

// Step returns the counter that orders the IDs of one worker and millisecond.
func (n Int53) Step() int { return int(n & (Int53Steps - 1)) }

// ParseSnowflake parses a decimal Snowflake in the form that String returns, without a sign or
// leading zeros.
func ParseSnowflake(s string) (Snowflake, error) {
	n, err := parseDecimal(s, "a snowflake", 0, 1<<63-1)
	return Snowflake(n), err
}

// ParseInt53 parses a decimal Int53 in the form that String returns, without a sign or leading
// zeros. The value must be below 2^53.
func ParseInt53(s string) (Int53, error) {
	n, err := parseDecimal(s, "an int53", 0, 1<<53-1)
	return Int53(n), err
}
