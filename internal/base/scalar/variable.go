package scalar

import (
	"regexp"
	"strings"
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

// IsPadded reports whether text starts or ends with white space.
func IsPadded(text string) bool { return strings.TrimSpace(text) != text }

// PaddingWarning returns the warning for a password that [IsPadded].
func PaddingWarning(setting string) string {
	return setting + " starts or ends with a space or a line break, which counts as part of the password: remove it"
}
