package remedy

import (
	"slices"

	"github.com/hashicorp/go-hclog"
)

// DaemonLogger returns a logger that applies ForDaemon to warnings and errors.
func DaemonLogger(log hclog.Logger) hclog.Logger { return daemonLogger{log} }

type daemonLogger struct{ hclog.Logger }

func (l daemonLogger) Warn(msg string, args ...any) {
	l.Logger.Warn(ForDaemon(msg), daemonArgs(args)...)
}

func (l daemonLogger) Error(msg string, args ...any) {
	l.Logger.Error(ForDaemon(msg), daemonArgs(args)...)
}

func (l daemonLogger) Named(name string) hclog.Logger { return daemonLogger{l.Logger.Named(name)} }
func (l daemonLogger) With(args ...any) hclog.Logger  { return daemonLogger{l.Logger.With(args...)} }

func daemonArgs(args []any) []any {
	args = slices.Clone(args)
	for i, arg := range args {
		switch arg := arg.(type) {
		case string:
			args[i] = ForDaemon(arg)
		case error:
			args[i] = DaemonError(arg)
		}
	}
	return args
}
