package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// startedByGoRun reports whether this process was started by `go run`.
func startedByGoRun() bool {
	path, err := os.Executable()
	return err == nil && (strings.Contains(path, string(filepath.Separator)+"go-build") ||
		strings.Contains(path, "-d"+string(filepath.Separator)+"coordd"))
}

// invocation returns the shell-quoted command that the user runs to start this program.
func invocation() string {
	if !startedByGoRun() {
		return shellQuote(os.Args[0])
	}
	// Strip this program's arguments from the end of the go command line to get the `go run`
	// invocation.
	b, err := os.ReadFile("/proc/" + strconv.Itoa(os.Getppid()) + "/cmdline")
	if err == nil {
		words := strings.Split(string(bytes.TrimRight(b, "\x00")), "\x00")
		own := len(os.Args) - 1
		if len(words) > own+2 && filepath.Base(words[0]) == "go" && words[1] == "run" {
			words = words[:len(words)-own]
			words[0] = "go"
			for i := range words {
				words[i] = shellQuote(words[i])
			}
			return strings.Join(words, " ")
		}
	}
	return "go run ./cmd/coordd"
}

var shellSafe = regexp.MustCompile(`^[A-Za-z0-9_./:=@%+,-]+$`)

// shellQuote quotes s for a POSIX shell if necessary.
func shellQuote(s string) string {
	if shellSafe.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
