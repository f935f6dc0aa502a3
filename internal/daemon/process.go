package daemon

import (
	"context"
	"io"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/daemon/config"
)

// New creates a daemon that owns its process and logs to out. cfg must have passed
// [config.Config.Complete].
func New(cfg config.Config, out io.Writer) *Daemon {
	d := newDaemon(cfg, hclog.New(&hclog.LoggerOptions{
		Name:       "coordd",
		Level:      hclog.LevelFromString(cfg.LogLevel),
		Output:     out,
		JSONFormat: cfg.LogFormat == "json",
		TimeFormat: "2006-01-02T15:04:05.000Z07:00",
	}))
	d.setAuditOutput(out)
	d.findManager()
	return d
}

// Run runs the node until ctx is canceled, then shuts it down gracefully and returns nil. If a
// component fails, Run stops the others and returns the cause.
//
// Only Run affects the whole process: it tunes the garbage collector and the timer slack, and
// notifies the service manager.
func (d *Daemon) Run(ctx context.Context) error {
	boundMemory()
	relaxTimers()
	if err := d.Start(ctx); err != nil {
		return err
	}
	defer releaseMemory()()
	defer d.startNotifying()()
	cause := d.Wait(ctx)
	d.notifyStopping()
	_ = d.Stop(context.Background(), cause) // Stop has logged the error
	return cause
}
