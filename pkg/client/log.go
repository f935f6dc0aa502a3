package client

import (
	"context"
	"log/slog"
)

// logFallback writes to the default logger of log/slog, unless the program passed WithLogger. Use
// it for a failure that no call returns, and that the program must see.
func (c *config) logFallback(ctx context.Context, level slog.Level, message string, args ...any) {
	if !c.hasLogger {
		slog.Log(ctx, level, "coordd: "+message, args...)
	}
}
