package flagvalue

import (
	"encoding/csv"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// Metadata is a flag of the form k=v,... It preserves commas within values, and trims spaces
// around keys and values.
type Metadata struct {
	pairs   *map[string]string
	changed bool // the first Set replaces the default
}

// MetadataVar defines a metadata flag.
func MetadataVar(f *pflag.FlagSet, p *map[string]string, name, usage string) {
	f.Var(&Metadata{pairs: p}, name, usage)
}

// Type returns pflag's name for map flags, which the help and the configuration file loader rely
// on.
func (m *Metadata) Type() string { return "stringToString" }

// String formats the pairs like pflag: one CSV record in brackets.
func (m *Metadata) String() string {
	if m.pairs == nil { // pflag calls String on a zero value
		return "[]"
	}
	var items []string
	for _, k := range slices.Sorted(maps.Keys(*m.pairs)) {
		items = append(items, k+"="+(*m.pairs)[k])
	}
	var b strings.Builder
	w := csv.NewWriter(&b)
	_ = w.Write(items) // writes to a Builder cannot fail
	w.Flush()
	return "[" + strings.TrimSpace(b.String()) + "]"
}

// Set implements pflag.Value.
func (m *Metadata) Set(text string) error {
	items, err := splitPairs(text)
	if err != nil {
		return err
	}
	return m.Add(items)
}

// Pairs returns the map that the flag sets.
func (m *Metadata) Pairs() *map[string]string { return m.pairs }

// Add parses each item as a single k=v pair, even if it contains commas.
func (m *Metadata) Add(items []string) error {
	pairs := make(map[string]string)
	for _, item := range items {
		k, v, ok := strings.Cut(item, "=")
		if !ok {
			return fmt.Errorf("%q must have the form key=value", item)
		}
		k = strings.TrimSpace(k)
		if _, duplicate := pairs[k]; duplicate {
			return fmt.Errorf("duplicate key %q", k)
		}
		pairs[k] = strings.TrimSpace(v)
	}
	if m.changed {
		maps.Copy(*m.pairs, pairs)
		return nil
	}
	*m.pairs = pairs
	m.changed = true
	return nil
}

// splitPairs splits a list into k=v pairs. A field without = is appended to the previous value,
// along with its separator, so "note=one, two,zone=a" yields two pairs. A pair enclosed in double
// quotes is not split.
func splitPairs(text string) (items []string, err error) {
	r := csv.NewReader(strings.NewReader(strings.TrimPrefix(text, "\uFEFF")))
	r.FieldsPerRecord = -1
	r.LazyQuotes = true
	lines, err := r.ReadAll()
	if err != nil {
		return nil, fmt.Errorf("must be k=v,...: %w", err)
	}
	// Separators skipped since the last item; restored if the next field belongs to that item.
	between := ""
	for _, line := range lines {
		for _, field := range line {
			switch {
			case strings.Contains(field, "="):
				items, between = append(items, field), ","
			case strings.TrimSpace(field) == "":
				between += field + ","
			case len(items) == 0:
				return nil, fmt.Errorf("%q must have the form key=value", strings.TrimSpace(field))
			default:
				items[len(items)-1] += between + field
				between = ","
			}
		}
		between = strings.TrimSuffix(between, ",") + "\n"
	}
	for _, item := range items {
		if _, v, _ := strings.Cut(item, "="); strings.HasPrefix(v, `"`) && !strings.HasSuffix(v, `"`) {
			return nil, errors.New(`double quotes must enclose the whole pair, as in "note=a,b=c",zone=d`)
		}
	}
	return items, nil
}
