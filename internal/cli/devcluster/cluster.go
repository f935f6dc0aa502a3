package devcluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

const (
	// readyLimit bounds the initial startup, which normally takes a second.
	readyLimit = 60 * time.Second
	// stopLimit bounds the graceful shutdown of the nodes.
	stopLimit = 10 * time.Second
)

// Options are the flags of `coordd dev`.
type Options struct {
	Nodes   int
	DataDir string // empty for a temporary directory
	// NATSPort and HTTPPort are the first node's ports. If a port is in use and was not set
	// explicitly, Run picks the next free range.
	NATSPort, HTTPPort           int
	NATSPortFixed, HTTPPortFixed bool
	NoRestart                    bool
	LogLevel                     string
	Transport                    string // peer transport
}

// UsageError reports options that are out of range or do not match the data directory.
type UsageError string

func (e UsageError) Error() string { return string(e) }

func usagef(format string, args ...any) error { return UsageError(fmt.Sprintf(format, args...)) }

// Run starts the nodes and keeps them running until ctx is done. It calls ready once, with the PIDs
// by node name, when all nodes serve requests.
func Run(ctx context.Context, o Options, out io.Writer, ready func(plan *Plan, pids map[string]int)) (err error) {
	dir, cleanUp, err := openDirectory(o.DataDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cleanUp()) }()
	plan, err := newPlan(o, dir, out)
	if err != nil {
		return err
	}
	sup, err := newSupervisor(plan, o, out)
	if err != nil {
		return err
	}
	defer sup.stop(stopLimit)
	if err := sup.start(ctx); err != nil || ctx.Err() != nil {
		return err
	}
	sup.finishUpgrade(ctx)
	if err := sup.writeState(); err != nil {
		return err
	}
	sup.announce(func() { ready(plan, sup.pids()) })
	return sup.supervise(ctx)
}
