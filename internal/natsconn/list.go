package natsconn

import (
	"strings"
	"unicode"
)

// SplitList returns the items of a list. They are separated by commas, white space or line ends, as many as there are; quotes around
// an item, which an environment file or a shell left there, are no part of it. What is empty is no item.
func SplitList(text string) []string {
	var items []string
	for item := range strings.FieldsFuncSeq(text, isSeparator) {
		if item = strings.Trim(item, `"'`); item != "" {
			items = append(items, item)
		}
	}
	return items
}

func isSeparator(r rune) bool { return r == ',' || r == '\uFEFF' || unicode.IsSpace(r) }
