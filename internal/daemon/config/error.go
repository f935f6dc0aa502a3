package config

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/pkg/transport/credentials"
)

// Error reports an invalid setting.
type Error struct {
	Setting string // flag name without dashes; empty if several settings are involved
	Err     error
}

// Error implements error.
func (e *Error) Error() string {
	if e.Setting == "" {
		return e.Err.Error()
	}
	return "--" + e.Setting + ": " + e.Err.Error()
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// Transient reports whether the error may be transient, so that a later start could succeed with the
// same settings: for example, a file does not exist yet or the clock is still behind.
func (e *Error) Transient() bool {
	f := files.ExplainIn("", e.Err)
	return f != nil && f.Transient || errors.Is(e.Err, fs.ErrNotExist) || errors.Is(e.Err, credentials.ErrNotYetValid)
}

// Errorf returns an [Error] for the setting, which is a flag name without dashes.
func Errorf(setting, format string, args ...any) error {
	return &Error{Setting: setting, Err: fmt.Errorf(format, args...)}
}

// ErrGivenEmpty is returned when a setting has an empty value at bootstrap.
var ErrGivenEmpty = errors.New("value is empty (unset variable?); set a value or omit the setting")
