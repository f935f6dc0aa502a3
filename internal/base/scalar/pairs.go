package scalar

import (
	"encoding/csv"
	"errors"
	"fmt"
	"strings"
)

// Pairs parses each item as one k=v pair, and trims the spaces around keys and values.
func Pairs(items []string) (map[string]string, error) {
	pairs := make(map[string]string)
	for _, item := range items {
		k, v, ok := strings.Cut(item, "=")
		if !ok {
			return nil, fmt.Errorf("%q must have the form key=value", item)
		}
		k = strings.TrimSpace(k)
		if _, duplicate := pairs[k]; duplicate {
			return nil, fmt.Errorf("duplicate key %q", k)
		}
		pairs[k] = strings.TrimSpace(v)
	}
	return pairs, nil
}

// LiteralPairs parses a list of pairs for HTTP. If each field has a =, the pairs keep their spaces and
// quotes, as in every release. Any other text means the same as in a flag.
func LiteralPairs(text string) (map[string]string, error) {
	pairs := make(map[string]string)
	for field := range strings.SplitSeq(text, ",") {
		k, v, ok := strings.Cut(field, "=")
		if !ok {
			return nonEmptyPairs(text)
		}
		pairs[k] = v
	}
	return pairs, nil
}

// maxPairsBytes bounds the memory of the CSV reader, which keeps about 50 bytes for each comma.
const maxPairsBytes = 8 << 10

func nonEmptyPairs(text string) (map[string]string, error) {
	if len(text) > maxPairsBytes {
		return nil, fmt.Errorf("must have at most %d bytes", maxPairsBytes)
	}
	items, err := SplitPairs(text)
	if err != nil {
		return nil, err
	}
	if len(items) == 0 {
		return nil, errors.New("must have the form key=value")
	}
	return Pairs(items)
}

// SplitPairs splits a list into k=v pairs. A field without = is appended to the previous value,
// along with its separator, so "note=one, two,zone=a" yields two pairs. A pair enclosed in double
// quotes is not split.
func SplitPairs(text string) (items []string, err error) {
	r := csv.NewReader(strings.NewReader(strings.TrimPrefix(text, "\uFEFF")))
	r.FieldsPerRecord = -1
	r.LazyQuotes = true
	lines, err := r.ReadAll()
	if err != nil {
		return nil, fmt.Errorf("must be k=v,...: %w", err)
	}
	// item has the current pair up to end, followed by separators that a later field may claim.
	var item []byte
	end := 0
	for _, line := range lines {
		for _, field := range line {
			blank := strings.TrimSpace(field) == ""
			if strings.Contains(field, "=") {
				if end > 0 {
					items = append(items, string(item[:end]))
				}
				item = item[:0]
			} else if !blank && end == 0 {
				return nil, fmt.Errorf("%q must have the form key=value", strings.TrimSpace(field))
			}
			item = append(item, field...)
			if !blank {
				end = len(item)
			}
			item = append(item, ',')
		}
		item[len(item)-1] = '\n'
	}
	if end > 0 {
		items = append(items, string(item[:end]))
	}
	for _, item := range items {
		if _, v, _ := strings.Cut(item, "="); strings.HasPrefix(v, `"`) && !strings.HasSuffix(v, `"`) {
			return nil, errors.New(`double quotes must enclose the whole pair, as in "note=a,b=c",zone=d`)
		}
	}
	return items, nil
}
