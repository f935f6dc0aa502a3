package server

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/pflag"

	"github.com/coordd/coordd/internal/daemon/config"
)

// flagOrLiteral matches a flag, or text whose dashes must stay: a quoted value, a command, or the
// inside of a name or path.
var flagOrLiteral = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|` + "`[^`]*`" + `|[\w/.]-[\w-]*|--[a-z][a-z-]*`)

// fieldError is an error of the daemon, worded for a caller of this package.
type fieldError struct {
	text  string
	cause error
}

func (e *fieldError) Error() string { return e.text }
func (e *fieldError) Unwrap() error { return e.cause }

// withFieldNames replaces the flags of `coordd serve` in the message of err with fields of Config.
func withFieldNames(err error) error {
	if err == nil {
		return nil
	}
	set := pflag.NewFlagSet("", pflag.ContinueOnError)
	config.NewFlags(set)
	text := flagOrLiteral.ReplaceAllStringFunc(err.Error(), func(match string) string {
		key, isFlag := strings.CutPrefix(match, "--")
		switch {
		case !isFlag || set.Lookup(key) == nil:
			return match
		case fieldBySetting[key] != "":
			return "Config." + fieldBySetting[key]
		}
		return fmt.Sprintf("Config.Settings[%q]", key)
	})
	if text == err.Error() {
		return err
	}
	return &fieldError{text: text, cause: err}
}
