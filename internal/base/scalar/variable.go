package scalar

import (
	"net/url"
	"regexp"
	"strings"
	"unicode/utf8"
)

var (
	variable = regexp.MustCompile(strings.Join([]string{
		`\$[A-Z_][A-Z0-9_]+\b`,       // $NAME
		`\$\{[A-Za-z_][\w.]*[-:}?=]`, // ${NAME}, ${NAME:-default}
		`\$\(\s*[\w/<][^)]*\)`,       // $(command), and $(NAME) of Kubernetes
		`\{\{[^{}]*\}\}`,             // a template
		"^`[^`]+`$",                  // `command`
		`^%[A-Z_][A-Z0-9_]+%$`,       // %NAME%
	}, "|"))
	wholeVariable = regexp.MustCompile(`^\$[A-Za-z_]\w*$`)
	bcryptHash    = regexp.MustCompile(`^\$2[a-z]?\$[0-9]{2}\$`)

	// A job key is no random secret, so more patterns apply to it.
	keyVariable = regexp.MustCompile(strings.Join([]string{
		`\$[({]|\$[A-Z]\b|(^|[\W_])\$[A-Za-z_]|^\$\d$`, // $X, $day and $1, but not Outer$Inner
		"`.+`", // `command`
		`%[-_]?[A-Za-z]([^a-z]|$)|%[A-Za-z_]\w*[%:]`,   // %F and %date%, but not 50%off
		`[#%]\{.+\}|[<{]%.+%[>}]|^\D*\{[\w.()]+\}\D*$`, // #{day}, <%= day %> and {day}
	}, "|"))
)

// HasVariable reports whether text contains syntax that a shell or a template engine was probably
// meant to replace, such as $NAME, ${NAME} or $(command).
func HasVariable(text string) bool {
	return variable.MatchString(text) && !bcryptHash.MatchString(text)
}

// MayHaveVariable is like HasVariable, but also reports a text such as $name. Use it where no shell
// has expanded the text, because such a text is less often an intended password there.
func MayHaveVariable(text string) bool {
	return HasVariable(text) || wholeVariable.MatchString(strings.TrimSpace(text))
}

// VariableWarning returns the warning for a setting whose value has a variable. The warning omits
// the value, which may be a real secret.
func VariableWarning(setting string) string {
	return setting + " looks like a variable or command, such as $NAME, but coordd expands nothing " +
		"and uses the text as written: write the value itself"
}

// JobKeyWarning returns a warning if key has an unexpanded variable, command or date format.
func JobKeyWarning(key string) string {
	if decoded, err := url.PathUnescape(key); err == nil && utf8.ValidString(decoded) {
		key = decoded // %C3%A9 is not a date format
	}
	if !HasVariable(key) && !keyVariable.MatchString(key) {
		return ""
	}
	return "the job key looks like an unexpanded variable, command or date format, but coordd uses it as written " +
		"and skips later runs with the same key: compute the key in a shell or in the caller, or use cron (--once-cron)"
}

// IsPadded reports whether text starts or ends with white space.
func IsPadded(text string) bool { return strings.TrimSpace(text) != text }

// PaddingWarning returns the warning for a password that [IsPadded].
func PaddingWarning(setting string) string {
	return setting + " starts or ends with a space or a line break, which counts as part of the password: remove it"
}
