package files

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// shellSyntax matches a leading ~ or ~user, $NAME and ${NAME}.
var shellSyntax = regexp.MustCompile(`^~[^/]*|\$[A-Za-z_]\w*|\$\{[^}/]*\}?`)

// ShellSyntaxError reports a path with syntax that only a shell expands.
type ShellSyntaxError struct {
	Path   string
	Syntax string // such as ~ or $HOME
}

func (e *ShellSyntaxError) Error() string {
	return fmt.Sprintf("path %q contains %s, which only a shell expands: write the full path", e.Path, e.Syntax)
}

// FindShellSyntax returns the last shell syntax in path, or nil. A configuration file, an
// environment variable or a service manager passes such a path on unchanged. literal is true if the
// path exists as written, up to the element with that syntax.
func FindShellSyntax(path string) (found *ShellSyntaxError, literal bool) {
	matches := shellSyntax.FindAllStringIndex(path, -1)
	if len(matches) == 0 {
		return nil, false
	}
	last := matches[len(matches)-1]
	rest, _, _ := strings.Cut(path[last[1]:], string(filepath.Separator))
	_, err := os.Lstat(path[:last[1]] + rest)
	return &ShellSyntaxError{Path: path, Syntax: path[last[0]:last[1]]}, err == nil
}

// CheckShellSyntax rejects a path with shell syntax, unless a file or directory has that name.
func CheckShellSyntax(path string) error {
	if found, literal := FindShellSyntax(path); found != nil && !literal {
		return found
	}
	return nil
}
