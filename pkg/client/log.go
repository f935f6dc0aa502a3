package client

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/base/loglimit"
)

// Without WithLogger, the client logs only what the program must act on, and what no call returns.
// The godoc of WithLogger lists these messages, and this file writes them.

// failureLogWindow is the time in which a loop logs one failure once to the default logger.
const failureLogWindow = time.Minute

// logFallback writes to the default logger of log/slog, unless the program passed WithLogger.
func (c *config) logFallback(ctx context.Context, level slog.Level, message string, args ...any) {
	if !c.hasLogger {
		slog.Log(ctx, level, "coordd: "+message, args...)
	}
}

// warnAlways logs a warning even if the program has set no logger.
func (c *config) warnAlways(ctx context.Context, message string, args ...any) {
	c.log.Warn(message, args...)
	c.logFallback(ctx, slog.LevelWarn, message, args...)
}

// slogSink passes the messages of an hclog logger to log/slog.
type slogSink struct{ *slog.Logger }

// Accept implements hclog.SinkAdapter. The levels of slog are four apart.
func (s slogSink) Accept(_ string, level hclog.Level, message string, args ...any) {
	s.Log(context.Background(), 4*slog.Level(level-hclog.Info), "coordd: "+message, args...)
}

// failureLog logs the failures of a loop that calls the program's function again and again. The
// logger of WithLogger receives every failure, and the default logger a limited number. A failureLog
// is not safe for concurrent use.
type failureLog struct {
	cfg   *config
	level slog.Level
	limit loglimit.Limiter
}

func newFailureLog(cfg *config, level slog.Level) *failureLog {
	return &failureLog{cfg: cfg, level: level, limit: loglimit.Limiter{Window: failureLogWindow}}
}

func (l *failureLog) log(ctx context.Context, message string, args ...any) {
	l.cfg.log.Warn(message, args...)
	if l.cfg.hasLogger {
		return
	}
	now := time.Unix(0, 0).Add(l.cfg.clock.Now().Mono)
	if l.limit.Allow(now, message, failureKey(args)) {
		l.cfg.logFallback(ctx, l.level, message, l.limit.AppendSuppressed(args...)...)
	}
}

// failureKey identifies a failure by its last error, so that one cause in many shards is one line.
// The key omits the stack of a panic, which differs in every call.
func failureKey(args []any) string {
	key := fmt.Sprint(args...)
	for _, arg := range args {
		if err, ok := arg.(error); ok {
			key, _, _ = strings.Cut(fmt.Sprint(err), "\n\ngoroutine ")
		}
	}
	return key
}
