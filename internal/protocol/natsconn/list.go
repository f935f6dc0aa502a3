package natsconn

import (
	"strings"
	"unicode"
)

// SplitList splits text at commas and white space, and drops empty items. It strips quotes that an
// environment file or a shell left around an item.
func SplitList(text string) []string {
	var items []string
	for item := range strings.FieldsFuncSeq(text, isSeparator) {
		item = strings.Trim(item, `"'`)
		if item != "" {
			items = append(items, item)
		}
	}
	return items
}

func isSeparator(r rune) bool { return r == ',' || r == '\uFEFF' || unicode.IsSpace(r) }
