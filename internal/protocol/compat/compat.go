package compat

import (
	"log/slog"
	"os"
	"strings"
	"sync"
)

// Variable is the environment variable that lists the settings, separated by commas.
const Variable = "COORDD_COMPAT"

// Setting names one behavior of release 0.2.0.
type Setting string

const (
	// WaitTimeout ends a wait during an outage.
	WaitTimeout Setting = "wait-timeout"
	// JobOrphans marks a job done although its background processes had to be killed.
	JobOrphans Setting = "job-orphans"
	// FullWindow gives a snowflake lease a full first window.
	FullWindow Setting = "full-window"
	// closeRelease concerns only the Python and JavaScript clients.
	closeRelease Setting = "close-release"
)

// reported holds the unknown settings that were logged.
var reported sync.Map

// Enabled reports whether the environment lists s. An unknown setting causes only a warning,
// because programs of several releases can share an environment.
func (s Setting) Enabled() bool {
	enabled := false
	for name := range strings.SplitSeq(os.Getenv(Variable), ",") {
		switch listed := Setting(strings.TrimSpace(name)); listed {
		case s:
			enabled = true
		case "", WaitTimeout, JobOrphans, FullWindow, closeRelease:
		default:
			if _, repeated := reported.LoadOrStore(listed, true); !repeated {
				slog.Warn("coordd: ignoring an unknown setting in "+Variable, "setting", string(listed))
			}
		}
	}
	return enabled
}

// Hint returns the advice to enable s, for a message. effect starts with a verb.
func (s Setting) Hint(effect string) string {
	return "set " + Variable + "=" + string(s) + " to " + effect + ", as in 0.2.0"
}
