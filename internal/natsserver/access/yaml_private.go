package access

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"

	"go.yaml.in/yaml/v3"
)

// The YAML library reports schema errors only as text.
var (
	unknownKey = regexp.MustCompile(`^line (\d+): field (.+) not found in type`)
	wrongKind  = regexp.MustCompile(`(?s)^line (\d+): cannot unmarshal !!(\w+).* into (\S+)$`)
	kinds      = map[string]string{
		"str":   "a string",
		"seq":   "a list",
		"map":   "a mapping",
		"int":   "a number",
		"float": "a number",
		"bool":  "a boolean",
	}
	forms = map[string]string{
		"bool":              "true or false",
		"string":            "a string",
		"[]string":          "a list like [x, y]",
		"access.stringList": "a list like [x, y]",
		"access.userFields": "a mapping like {user: NAME, password: …}",
		"access.file":       "a mapping with the key users",
	}
)

// describeError describes the first schema error in terms of the file instead of Go types. It omits
// the value, which may be a password.
func describeError(path string, err error) error {
	var wrong *yaml.TypeError
	if !errors.As(err, &wrong) || len(wrong.Errors) == 0 {
		return fmt.Errorf("%s: %w", path, err)
	}
	if m := unknownKey.FindStringSubmatch(wrong.Errors[0]); m != nil {
		return fmt.Errorf("%s:%s: unknown key %q", path, m[1], m[2])
	}
	if m := wrongKind.FindStringSubmatch(wrong.Errors[0]); m != nil {
		kind := kinds[m[2]]
		if kind == "" {
			kind = m[2]
		}
		return fmt.Errorf("%s:%s: expected %s, got %s", path, m[1], cmp.Or(forms[m[3]], "another type"), kind)
	}
	return fmt.Errorf("%s: %s", path, wrong.Errors[0])
}
