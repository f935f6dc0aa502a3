package node

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// ConfigurationStore mirrors the cluster configuration outside the log, for example in a file or a
// service registry. The log remains the only authority on membership, so a stale mirror cannot
// change a quorum. The methods may be called concurrently, and must return when their context ends.
type ConfigurationStore interface {
	// Save stores the configuration that was committed at index. The node calls Save in the
	// background, one call at a time, after it starts and after each change. The node logs and
	// retries a failure, and skips configurations that are superseded in the meantime. A member
	// that is catching up may save old configurations, so a store that several members share should
	// keep the highest index of each cluster ID. Save may retain c.
	Save(ctx context.Context, index uint64, c raft.Configuration) error
	// Load returns the saved configuration, or the zero value and no error if there is none. The
	// node uses only the other members' addresses, as it uses a result of Config.Discover.
	Load(ctx context.Context) (raft.Configuration, error)
}

const (
	mirrorSaveTimeout = 30 * time.Second
	mirrorBackoff     = time.Second
	// mirrorStopTimeout limits how long the last Save delays a shutdown.
	mirrorStopTimeout = time.Second
)

// mirror passes committed configurations from the loop to the goroutine that saves them.
type mirror struct {
	unsaved atomic.Pointer[committedConfiguration]
	changed signal
}

type committedConfiguration struct {
	index  uint64
	config raft.Configuration
}

// mirrorActive schedules a save of the committed configuration.
func (l *loop) mirrorActive() {
	// The static member list has no cluster ID, and is not committed.
	if l.n.cfg.ConfigurationStore == nil || l.active.ClusterID.IsZero() {
		return
	}
	l.n.mirror.unsaved.Store(&committedConfiguration{l.activeIndex, l.active})
	l.n.mirror.changed.broadcast()
}

// runMirror saves configurations until the node halts, and then makes one last attempt.
func (n *Node) runMirror() {
	failures := newRetryLog()
	for n.ctx.Err() == nil {
		changed := n.mirror.changed.wait()
		var retry <-chan time.Time
		if err := n.saveMirror(n.ctx, mirrorSaveTimeout); err != nil && n.ctx.Err() == nil {
			if failures.Allow(time.Now()) {
				n.cfg.Logger.Warn("failed to save to Config.ConfigurationStore; retrying", "error", err)
			}
			retry = time.After(mirrorBackoff)
		}
		select {
		case <-changed:
		case <-retry:
		case <-n.ctx.Done():
		}
	}
	if err := n.saveMirror(context.Background(), mirrorStopTimeout); err != nil {
		n.cfg.Logger.Warn("failed to save to Config.ConfigurationStore before stopping", "error", err)
	}
}

// saveMirror saves the latest committed configuration, unless the store already has it.
func (n *Node) saveMirror(ctx context.Context, timeout time.Duration) error {
	latest := n.mirror.unsaved.Load()
	if latest == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := n.cfg.ConfigurationStore.Save(ctx, latest.index, latest.config.Clone()); err != nil {
		return err
	}
	n.mirror.unsaved.CompareAndSwap(latest, nil)
	return nil
}

// mirroredAddresses returns the addresses of the other members in Config.ConfigurationStore.
func (n *Node) mirroredAddresses(ctx context.Context) ([]string, error) {
	if n.cfg.ConfigurationStore == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	c, err := n.cfg.ConfigurationStore.Load(ctx)
	if err != nil {
		// Not wrapped: a missing DNS record of the store does not prove that the store is empty.
		return nil, fmt.Errorf("failed to load from Config.ConfigurationStore: %v", err)
	}
	var addresses []string
	for _, m := range c.Members {
		if m.ID != n.cfg.ID && m.Address != "" {
			addresses = append(addresses, m.Address)
		}
	}
	return addresses, nil
}
