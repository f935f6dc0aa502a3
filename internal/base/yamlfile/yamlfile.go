package yamlfile

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"
)

var bareAsterisk = regexp.MustCompile(`(^\s*-|[:\[,])\s*\*\s*([],}#]|$)`)

// explain adds the most likely cause to a YAML parse error.
func explain(text []byte, err error) error {
	for i, line := range strings.Split(string(text), "\n") {
		detail := ""
		indent := line[:len(line)-len(strings.TrimLeft(line, " \t"))]
		switch {
		case strings.Contains(indent, "\t"):
			detail = "is indented with a tab; YAML requires spaces"
		case strings.HasPrefix(line, "```"):
			detail = "is a Markdown code fence; remove it"
		case strings.ContainsFunc(line, func(r rune) bool { return r > unicode.MaxASCII && unicode.IsSpace(r) }):
			detail = "contains a non-ASCII space (copied from a web page?); retype the line"
		case bareAsterisk.MatchString(line):
			detail = `has an unquoted *, which YAML treats as an alias; write "*"`
		default:
			continue
		}
		return fmt.Errorf("%w: line %d %s", err, i+1, detail)
	}
	return err
}

// TagWarning returns a warning if a value, or an item of that value, starts with a tag such as !env.
// The decoder drops such a tag. The warning omits the tag, which may be the start of a password.
func TagWarning(setting string, n *yaml.Node) string {
	hasTag := func(n *yaml.Node) bool { return strings.HasPrefix(n.Tag, "!") && !strings.HasPrefix(n.Tag, "!!") }
	if !hasTag(n) && !slices.ContainsFunc(n.Content, hasTag) {
		return ""
	}
	return setting + " starts with !, so YAML drops the first word as a tag: write the value itself, in quotes"
}

// FirstWithoutValue returns the first key under n that has no value, and its line number, or "" if
// there is none. Such a key decodes as a zero value, which may permit more than intended.
func FirstWithoutValue(n *yaml.Node) (key string, line int) {
	for i, c := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 1 && c.Kind == yaml.ScalarNode && c.Tag == "!!null" {
			return n.Content[i-1].Value, n.Content[i-1].Line
		}
		if key, line = FirstWithoutValue(c); key != "" {
			return key, line
		}
	}
	return "", 0
}
