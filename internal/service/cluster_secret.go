package service

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/handler"
)

const (
	// secretWait is how long a request waits for the secret that a new cluster is about to create.
	secretWait = time.Second
	// earlierCheckInterval is how often a node checks whether the last earlier request has ended.
	earlierCheckInterval = time.Minute
)

// newSecretCommand returns the command that gives the cluster a secret, unless it has one.
func newSecretCommand() machine.Command {
	secret := make([]byte, machine.ClusterSecretBytes)
	_, _ = rand.Read(secret) // crypto/rand.Read never fails
	return machine.Command{Kind: machine.KindSetSecret, Body: &machine.SetSecret{Secret: secret}}
}

// Secret returns the cluster secret and the last session that preceded it. The secret is nil until
// this node has applied the end of the upgrade. It must never leave the node.
func (s *Service) Secret() (secret []byte, lastEarlierSession uint64) {
	if c := s.sm.secret.Load(); c != nil {
		return c.Value, c.LastSession
	}
	return nil, 0
}

// AwaitSecret waits briefly if the cluster is about to create its secret, so that the first requests
// to a new cluster are protected too.
func (s *Service) AwaitSecret(ctx context.Context) {
	for deadline := time.Now().Add(secretWait); time.Now().Before(deadline); {
		if s.FormatsSettled() || backOff(ctx) != nil {
			return
		}
	}
}

// AwaitApplied returns once this node has applied the entry at index.
func (s *Service) AwaitApplied(ctx context.Context, index uint64) error {
	for s.Applied() < index {
		if s.afterBarrier(ctx, nil) == nil {
			return nil
		}
		if err := backOff(ctx); err != nil { // a read fails during an election
			return err
		}
	}
	return nil
}

// IsEarlierTake is machine.View.IsEarlierTake for this node's state, which must have the secret.
func (s *Service) IsEarlierTake(ctx context.Context, ns string, nonce, later []byte) (bool, error) {
	return s.findEarlier(ctx, func(v machine.Reader) bool { return v.IsEarlierTake(ns, nonce, later) })
}

// IsEarlierOpen is machine.View.IsEarlierOpen for this node's state, which must have the secret.
func (s *Service) IsEarlierOpen(ctx context.Context, ns string, nonce, secret []byte) (bool, error) {
	hash := handler.HashSecret(secret)
	return s.findEarlier(ctx, func(v machine.Reader) bool { return v.IsEarlierOpen(ns, nonce, hash) })
}

// findEarlier needs no read barrier: a state that has the secret has all earlier requests.
func (s *Service) findEarlier(ctx context.Context, find func(machine.Reader) bool) (bool, error) {
	if s.earlierEnded.Load() {
		return false, nil
	}
	found := make(chan bool, 1)
	inspect := func(uint64) {
		v := s.sm.machine.Live()
		if time.Since(s.earlierChecked) >= earlierCheckInterval {
			s.earlierChecked = time.Now()
			s.earlierEnded.Store(!v.HasEarlierRequests())
		}
		found <- find(v)
	}
	for !s.node.Inspect(inspect) {
		if err := backOff(ctx); err != nil {
			return false, err
		}
	}
	select {
	case earlier := <-found:
		return earlier, nil
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
}

func backOff(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(10 * time.Millisecond):
		return nil
	}
}
