package main

import (
	"context"
	"errors"
	"os"

	"github.com/coordd/coordd/pkg/raft/node"
)

// backUp writes the member's applied state to a file.
func (m *member) backUp(ctx context.Context, path string) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	_, err = m.node.SaveSnapshot(ctx, file)
	return errors.Join(err, file.Sync(), file.Close())
}

func restoreBackup(ctx context.Context, path, newDir string) error {
	machine, err := wrap(&register{})
	if err != nil {
		return err
	}
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	recovery, err := node.LoadBackup(ctx, file, machine)
	if err != nil {
		return err
	}
	return rebuild(ctx, recovery, newDir)
}

func recoverSurvivor(ctx context.Context, survivor *member, newDir string) error {
	machine, err := wrap(&register{})
	if err != nil {
		return err
	}
	log, snapshots, err := survivor.openStorage()
	if err != nil {
		return err
	}
	recovery, err := node.LoadSurvivor(ctx, log, snapshots, machine)
	err = errors.Join(err, log.Close(), snapshots.Close())
	if err != nil {
		return err
	}
	return rebuild(ctx, recovery, newDir)
}

// rebuild creates a cluster of three members, and verifies that the cluster has the value and
// accepts a write.
func rebuild(ctx context.Context, recovery *node.Recovery, dir string) (err error) {
	c, err := newCluster(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.stop()) }()
	first := c[0]
	log, snapshots, err := first.openStorage()
	if err != nil {
		return err
	}
	_, err = recovery.CreateCluster(ctx, first.Member, log, snapshots)
	err = errors.Join(err, snapshots.Close())
	if err != nil {
		return err
	}
	if err := first.start(nil, nil); err != nil {
		return err
	}
	for _, m := range c[1:] {
		if err := m.start(nil, []string{first.Address}); err != nil {
			return err
		}
	}
	if err := c.awaitReady(ctx); err != nil {
		return err
	}
	if err := c.verify(ctx, valueBytes); err != nil {
		return err
	}
	if err := c[2].store(ctx, 1<<20); err != nil {
		return err
	}
	return c.verify(ctx, 1<<20)
}
