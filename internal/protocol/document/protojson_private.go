package document

import (
	"regexp"
	"strings"
)

// unknownField matches protojson's untyped error.
var unknownField = regexp.MustCompile(`unknown field "([^"]*)"`)

// unknownFieldOf returns the name of the field that protojson has rejected as unknown.
func unknownFieldOf(err error) (name string, ok bool) {
	match := unknownField.FindStringSubmatch(err.Error())
	if match == nil {
		return "", false
	}
	return match[1], true
}

// withoutLibraryPrefix returns protojson's message in one line.
func withoutLibraryPrefix(err error) string {
	return SingleLine(strings.TrimPrefix(SingleLine(err.Error()), "proto: "))
}
