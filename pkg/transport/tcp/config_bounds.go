package tcp

import (
	"fmt"
	"math"
	"time"
)

const (
	// minTimeout is below the time of any handshake. A lower value usually lacks its unit.
	minTimeout = 100 * time.Microsecond
	// minInterval prevents a periodic task from becoming a busy loop.
	minInterval = time.Millisecond
	// maxDuration replaces longer durations, so that their multiples do not overflow.
	maxDuration = 365 * 24 * time.Hour
)

// boundDurations rejects the durations that cannot work, and clamps the other extreme values.
func (c *Config) boundDurations() error {
	for _, d := range []struct {
		field string
		value *time.Duration
		least time.Duration // a lower value is rejected
		floor time.Duration // a lower value is raised
	}{
		{field: "ConnectTimeout", value: &c.ConnectTimeout, least: minTimeout},
		{field: "RequestTimeout", value: &c.RequestTimeout, least: minTimeout},
		{field: "HandshakeTimeout", value: &c.HandshakeTimeout, least: minTimeout},
		{field: "IdleTimeout", value: &c.IdleTimeout, least: minTimeout},
		{field: "PingInterval", value: &c.PingInterval, floor: minInterval},
		{field: "BackoffMin", value: &c.BackoffMin, floor: minInterval},
		{field: "BackoffMax", value: &c.BackoffMax, floor: minInterval},
		{field: "ResendInterval", value: &c.ResendInterval, floor: minInterval},
		{field: "JournalExpiry", value: &c.JournalExpiry},
		{field: "MessagesIdle", value: &c.MessagesIdle},
	} {
		switch value := *d.value; {
		case value == 0:
		case value < 0:
			return fmt.Errorf("tcp: invalid %s %s: timeouts must not be negative", d.field, value)
		case value < d.least:
			return fmt.Errorf("tcp: invalid %s %s: must be at least %s", d.field, value, d.least)
		default:
			*d.value = min(max(value, d.floor), maxDuration)
		}
	}
	c.Linger = min(c.Linger, maxDuration)
	return nil
}

// boundSizes rejects negative sizes, and lowers the sizes that would overflow or exhaust memory.
func (c *Config) boundSizes() error {
	for _, s := range []struct {
		field   string
		value   *int
		ceiling int
	}{
		{"BlockSize", &c.BlockSize, 4 << 20}, // each connection allocates one block
		{"Backlog", &c.Backlog, 1 << 20},
		{"IPTTL", &c.IPTTL, math.MaxInt},
		{"MaxFrameBytes", &c.MaxFrameBytes, math.MaxInt32},
		{"ControlQueue", &c.ControlQueue, math.MaxInt},
		{"BulkQueueBytes", &c.BulkQueueBytes, math.MaxInt},
		{"JournalBytes", &c.JournalBytes, math.MaxInt},
	} {
		if *s.value < 0 {
			return fmt.Errorf("tcp: invalid %s %d: sizes must not be negative", s.field, *s.value)
		}
		*s.value = min(*s.value, s.ceiling)
	}
	return nil
}
