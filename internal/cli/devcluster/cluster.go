// Package devcluster runs the local cluster of `coordd dev`: it locks a data directory, assigns
// ports, starts each node as a child process and restarts nodes that exit.
package devcluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

const (
	// readyLimit bounds the initial start, which normally takes a second.
	readyLimit = 60 * time.Second
	// stopLimit is how long the nodes get for an orderly stop.
	stopLimit = 10 * time.Second
)

// Options are the flags of `coordd dev`.
type Options struct {
	Nodes   int
	DataDir string // "": a temporary directory
	// NATSPort and HTTPPort are those of the first node. Unless a port is fixed, Run moves on to the
	// next free block.
	NATSPort, HTTPPort           int
	NATSPortFixed, HTTPPortFixed bool
	NoRestart                    bool
	LogLevel                     string
	Transport                    string // between the nodes
}

// UsageError reports options that are out of range or do not match the data directory.
type UsageError string

func (e UsageError) Error() string { return string(e) }

func usagef(format string, args ...any) error { return UsageError(fmt.Sprintf(format, args...)) }

// Run starts the nodes and keeps them running until ctx ends. It calls ready once, with the nodes'
// process IDs by name, when all of them serve requests.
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
	if err := sup.writeState(); err != nil {
		return err
	}
	sup.announce(func() { ready(plan, sup.pids()) })
	return sup.supervise(ctx)
}
