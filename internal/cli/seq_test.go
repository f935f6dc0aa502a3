package cli

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/base/scalar"
)

// Only explicit flags are sent, so that the server applies its defaults.
func TestSequenceFlags(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		flags string
		want  string // the request as JSON, or the error
	}{
		{"", `{"order":"CACHED"}`},
		{"--min 0 --max 9", `{"min":"0","max":"9","order":"CACHED"}`},
		{"--min -5 --max -1", `{"min":"-5","max":"-1","order":"CACHED"}`},
		{"--min 10 --start 12 --step 3 --order STRICT --max-range 7", `{"min":"10","step":"3","start":"12","order":"STRICT","max_range":"7"}`},
		{"--cycle --max 9", `{"max":"9","cycle":true,"order":"CACHED"}`},
		{"--dense", `{"dense":true}`},
		{"--dense --order strict --step 10", `{"step":"10","dense":true}`},
		{"--min 5 --max 4", "invalid --min 5: must not exceed --max (4)"},
		{"--max 0", "invalid --min 1: must not exceed --max (0)"},
		{"--step 0", "invalid --step: must not be 0"},
		{"--step -2 --min -10 --max 0", `{"min":"-10","max":"0","step":"-2","order":"CACHED"}`},
		{"--max-range 0", "invalid --max-range 0: must be positive"},
		{"--start 0", "invalid --start 0: must be between --min and --max (1 to 9223372036854775807)"},
		{"--max 9 --start 10", "invalid --start 10: must be between"},
		{"--order random", `invalid --order "random": must be cached or strict`},
		{"--dense --cycle", "--dense cannot be combined with --cycle"},
		{"--dense --order cached", "--dense cannot be combined with --order cached"},
		{"--dense --max-range 10", "--dense cannot be combined with --max-range"},
	} {
		var c clientFlags
		cmd := seqCreateCommand(&c)
		if err := cmd.ParseFlags(strings.Fields(tt.flags)); err != nil {
			t.Fatalf("%s: %v", tt.flags, err)
		}
		var o seqFlags
		f := cmd.Flags()
		o.min, _ = f.GetInt64("min")
		o.max, _ = f.GetInt64("max")
		o.step, _ = f.GetInt64("step")
		o.start, _ = f.GetInt64("start")
		o.maxRange, _ = f.GetInt64("max-range")
		o.cycle, _ = f.GetBool("cycle")
		o.dense, _ = f.GetBool("dense")
		o.order, _ = f.GetString("order")
		req, err := o.request(f.Changed)
		if strings.HasPrefix(tt.want, "{") {
			var want coorddv1.SequenceCreateRequest
			check(t, protojson.Unmarshal([]byte(tt.want), &want))
			if err != nil || protojson.Format(req) != protojson.Format(&want) {
				t.Errorf("%s: %v, %v; want %s", tt.flags, req, err, tt.want)
			}
			continue
		}
		if err == nil || !strings.Contains(err.Error(), tt.want) || exitCode(err) != exitUsage {
			t.Errorf("%s: %v, want %s", tt.flags, err, tt.want)
		}
	}
}

func TestParseMillis(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]int64{
		"1735689600000":                       1735689600000,
		"-1":                                  -1,
		"2025-01-01T00:00:00Z":                1735689600000,
		"2025-01-01T01:00:00+01:00":           1735689600000,
		"2025-01-01T00:00:00.001Z":            1735689600001,
		"2025-01-01T00:00:00.0010000001Z":     1735689600001, // digits below a nanosecond are dropped
		"2025-01-01T00:00:00.001000001Z":      1735689600002, // a floor is rounded up
		milliText(1735689600123):              1735689600123,
		"1969-12-31T23:59:59.999999999Z":      0,
		"1969-12-31T23:59:59.998999999+00:00": -1,
	} {
		if got, err := scalar.UnixMillis(text); err != nil || got != want {
			t.Errorf("%q: %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "soon", "2025-01-01", "2025-01-01 00:00:00", "9223372036854775808", "12:00"} {
		if ms, err := scalar.UnixMillis(text); err == nil {
			t.Errorf("%q: %d", text, ms)
		}
	}
}
