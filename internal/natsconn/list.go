// Package lists reads lists as people type them: of members, addresses, URLs and names of hosts, none of which can hold a space
// or a comma.
package lists

import (
	"strings"
	"unicode"
)

// Split returns the items of a list. They are separated by commas, white space or line ends, as many as there are; quotes around
// an item, which an environment file or a shell left there, are no part of it. What is empty is no item.
func Split(text string) []string {
	var items []string
	for item := range strings.FieldsFuncSeq(text, separates) {
		if item = strings.Trim(item, `"'`); item != "" {
			items = append(items, item)
		}
	}
	return items
}

func separates(r rune) bool { return r == ',' || r == '\uFEFF' || unicode.IsSpace(r) }
