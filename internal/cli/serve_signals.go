package cli

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/pflag"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/cli/supervise"
	"github.com/coordd/coordd/internal/daemon"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/daemon/flagvalue"
)

// catchSignals starts buffering the signals that serveSignals handles. It also ignores SIGPIPE, so
// that a closed log pipe does not kill the node.
func catchSignals() (signals chan os.Signal, stop func()) {
	signals = make(chan os.Signal, 4)
	signal.Notify(signals, append(supervise.NotIgnored(os.Interrupt, syscall.SIGTERM), syscall.SIGHUP)...) // SIGHUP requests a reload
	signal.Ignore(syscall.SIGPIPE)
	return signals, func() { signal.Stop(signals); signal.Reset(syscall.SIGPIPE) }
}

// serveSignals cancels the returned context on the first SIGTERM or SIGINT, calls flush and exits
// on a second stop signal, and reloads the configuration on SIGHUP.
func serveSignals(
	ctx context.Context, signals <-chan os.Signal, d *daemon.Daemon, settings *reloader, flush func(),
) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	hangups := make(chan struct{}, 1) // a SIGHUP during a reload triggers one more reload
	go func() {
		for {
			select {
			case <-done:
				return
			case <-hangups:
				reload(d, settings) // a hung file system blocks only this goroutine
			}
		}
	}()
	go func() {
		for w := (supervise.StopRequest{}); ; {
			select {
			case <-done:
				return
			case s := <-signals:
				if s == syscall.SIGHUP {
					select {
					case hangups <- struct{}{}:
					default:
					}
					continue
				}
				if w.Repeated() {
					d.Logger().Error("received a second signal; exiting immediately", "signal", s)
					flush()
					supervise.ExitBy(s)
				}
				if ctx.Err() == nil {
					d.Logger().Info("stopping", "signal", s)
					cancel()
				}
			}
		}
	}()
	return ctx, func() {
		close(done)
		cancel()
	}
}

// reload applies the reloadable settings atomically, and warns about other changed settings.
func reload(d *daemon.Daemon, settings *reloader) {
	var changed, warnings []string
	hadMetadata := settings.metadata
	err := d.Reload(func() (t config.Tunables, err error) {
		t, changed, warnings, err = settings.read()
		return t, err
	})
	if err != nil {
		settings.metadata = hadMetadata
		d.Logger().Error("failed to reload configuration; keeping the current settings", "error", err)
	}
	for _, warning := range warnings {
		d.Logger().Warn(warning)
	}
	for _, r := range append(persistedSettings, persistedSetting{warning: "changed settings take effect after a restart"}) {
		var names []string
		changed = slices.DeleteFunc(changed, func(name string) bool {
			of := r.names == nil || slices.Contains(r.names, name)
			if of {
				names = append(names, name)
			}
			return of
		})
		if len(names) > 0 {
			d.Logger().Warn(r.warning, "settings", strings.Join(names, ", "))
		}
	}
}

// persistedSetting is the warning for changed settings that are overridden by the data directory
// or the cluster.
type persistedSetting struct {
	names   []string // nil matches all remaining settings
	warning string
}

var persistedSettings = []persistedSetting{
	{[]string{"peers", "join"},
		"membership is unchanged; use `coordd member` to change it; new addresses are tried after a restart"},
	{[]string{"name", "cluster"}, "changed settings do not match the data directory; " +
		"revert them, or the next start will fail or create a new member"},
	{[]string{"data-dir"}, "data directory changed; stop the node and move its data, " +
		"or the next start will use or create the member in the new directory"},
	{[]string{"standby"}, "standby status is stored in the cluster; use `coordd member standby` to change it; " +
		"a restart can set it but not clear it"},
}

// reloadableFlags lists the flags that SIGHUP updates. SIGHUP also rereads the certificate files
// and the --nats-users file.
var reloadableFlags = []string{"log-level", "metadata", "phi-threshold"}

// reloader rereads the settings of a running node.
type reloader struct {
	startupFlags  *pflag.FlagSet    // the flags at startup
	startupValues map[string]string // flag values before defaults were applied
	metadata      bool              // metadata was set at startup or at the last reload
}

func newReloader(given *pflag.FlagSet) *reloader {
	r := &reloader{startupFlags: given, startupValues: make(map[string]string), metadata: given.Changed("metadata")}
	given.VisitAll(func(f *pflag.Flag) { r.startupValues[f.Name] = f.Value.String() })
	return r
}

// load reads and validates the settings as a start does, and names the changed ones that need a restart.
func (r *reloader) load() (cfg *config.Config, fresh *pflag.FlagSet, changed []string, err error) {
	cmd, cfg, complete := newServe()
	fresh = cmd.Flags()
	fresh.String("config", "", "")
	r.startupFlags.VisitAll(func(f *pflag.Flag) {
		// Keep command-line values, and reread all other values from the file and the environment.
		if onCommandLine(f) && fresh.Lookup(f.Name) != nil && err == nil {
			freshFlag := fresh.Lookup(f.Name)
			switch v := f.Value.(type) {
			case *flagvalue.List:
				err = freshFlag.Value.(*flagvalue.List).Replace(slices.Clone(v.GetSlice()))
			case *flagvalue.Metadata:
				*freshFlag.Value.(*flagvalue.Metadata).Pairs() = maps.Clone(*v.Pairs())
			default:
				err = freshFlag.Value.Set(r.startupValues[f.Name])
			}
			freshFlag.Changed = true
		}
	})
	if err != nil {
		return nil, nil, nil, fmt.Errorf("failed to reapply command-line flags: %w", err)
	}
	if err := resolveSettings(fresh, os.Getenv); err != nil {
		return nil, nil, nil, err
	}
	fresh.VisitAll(func(f *pflag.Flag) {
		previous, ok := r.startupValues[f.Name]
		if ok && !onCommandLine(f) && f.Value.String() != previous && !slices.Contains(reloadableFlags, f.Name) {
			changed = append(changed, f.Name)
		}
	})
	// complete would wait for the writer of a pipe that the file now names.
	for _, name := range cfg.PipedSettings() {
		if path := fresh.Lookup(name).Value.String(); files.MayBlock(path) {
			return nil, nil, nil, config.Errorf(name, "%w", files.CheckRegular(path))
		}
	}
	return cfg, fresh, changed, complete()
}

func (r *reloader) nextConfig() (*config.Config, error) {
	cfg, _, _, err := r.load()
	return cfg, err
}

// read returns the current values of the reloadable settings, the names of other settings that have
// changed, and warnings. It returns an error if the node could not start with the new settings.
func (r *reloader) read() (t config.Tunables, changed, warnings []string, err error) {
	cfg, fresh, changed, err := r.load()
	if err != nil {
		return t, nil, nil, err
	}
	t = config.Tunables{LogLevel: cfg.LogLevel, PhiThreshold: cfg.PhiThreshold}
	if fresh.Changed("metadata") || r.metadata {
		r.metadata = fresh.Changed("metadata")
		t.Metadata = maps.Clone(cfg.Metadata)
		if t.Metadata == nil {
			t.Metadata = make(map[string]string) // clear the removed metadata
		}
	}
	warnings = cfg.Warnings
	piped := cfg.PipedSettings()
	if path := configPath(fresh, os.Getenv); path == dash || files.IsPipe(path) {
		piped = append(piped, "config")
	}
	if len(piped) > 0 {
		warnings = append(warnings, "a pipe is read only at the start; keeping the contents of --"+strings.Join(piped, ", --"))
	}
	return t, changed, warnings, nil
}
