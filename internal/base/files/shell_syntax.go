package files

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

var shellSyntax = regexp.MustCompile(strings.Join([]string{
	`^(\./+)*~[^/]*`, // a leading ~ or ~user
	`\$[A-Za-z_]\w*`, // $NAME
	`\$\{[^}/]*\}?`,  // ${NAME}
	`\$\([^)]*\)?`,   // $(command)
	"`[^`]*`",        // `command`
	`%[A-Za-z_]\w*%`, // %NAME%
	`^%[A-Za-z]`,     // a leading systemd specifier
}, "|"))

// ShellSyntaxError reports a path with syntax that only a shell or systemd expands.
type ShellSyntaxError struct {
	Path   string
	Syntax string // such as ~ or $HOME
}

func (e *ShellSyntaxError) Error() string {
	return fmt.Sprintf("path %q contains %s: write the full path", e.Path, e.Describe())
}

// Describe names the syntax and the program that expands it.
func (e *ShellSyntaxError) Describe() string {
	if strings.HasPrefix(e.Syntax, "%") && !strings.HasSuffix(e.Syntax, "%") {
		return e.Syntax + ", which only systemd expands in a unit file"
	}
	return e.Syntax + ", which only a shell expands"
}

// FindShellSyntax returns the last shell syntax in path, or nil. A configuration file, an
// environment variable or a service manager passes such a path on unchanged.
//
// literal is true if the path exists as written. An absolute path needs to exist only up to the
// element with that syntax. That does not suffice for a relative path, because an earlier mistake
// may have left a directory such as ~ in the working directory.
func FindShellSyntax(path string) (found *ShellSyntaxError, literal bool) {
	matches := shellSyntax.FindAllStringIndex(path, -1)
	if len(matches) == 0 {
		return nil, false
	}
	last := matches[len(matches)-1]
	required := path
	if filepath.IsAbs(path) {
		rest, _, _ := strings.Cut(path[last[1]:], string(filepath.Separator))
		required = path[:last[1]] + rest
	}
	_, err := os.Lstat(required)
	return &ShellSyntaxError{Path: path, Syntax: strings.TrimLeft(path[last[0]:last[1]], "./")}, err == nil
}

// CheckShellSyntax rejects a path with shell syntax, unless a file or directory has that name.
func CheckShellSyntax(path string) error {
	if found, literal := FindShellSyntax(path); found != nil && !literal {
		return found
	}
	return nil
}
