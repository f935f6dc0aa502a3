package flagvalue

import (
	"encoding/csv"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/coordd/coordd/internal/base/scalar"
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
	items, err := scalar.SplitPairs(text)
	if err != nil {
		return err
	}
	return m.Add(items)
}

// Pairs returns the map that the flag sets.
func (m *Metadata) Pairs() *map[string]string { return m.pairs }

// Add parses each item as a single k=v pair, even if it contains commas.
func (m *Metadata) Add(items []string) error {
	pairs, err := scalar.Pairs(items)
	if err != nil {
		return err
	}
	if m.changed {
		maps.Copy(*m.pairs, pairs)
		return nil
	}
	*m.pairs = pairs
	m.changed = true
	return nil
}
