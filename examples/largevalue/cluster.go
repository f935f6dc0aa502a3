package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/node/chunked"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/credentials"
	"github.com/coordd/coordd/pkg/transport/tcp"
)

const clusterName = "largevalue"

type member struct {
	raft.Member
	dir       string
	transport transport.Transport
	state     register
	machine   *chunked.Machine
	node      *node.Node
}

type cluster []*member

// newCluster prepares three members with loopback addresses and throwaway certificates.
func newCluster(dir string) (cluster, error) {
	authority, root, err := credentials.NewAuthority(clusterName, time.Now(), 48*time.Hour)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	var c cluster
	for id := 1; id <= 3; id++ {
		name := fmt.Sprint("n", id)
		m := &member{Member: raft.Member{ID: raft.MemberID(id), Name: name}, dir: filepath.Join(dir, name)}
		pair, err := authority.Issue(credentials.Name{Cluster: clusterName, Member: name}, nil, time.Now(), 24*time.Hour)
		if err != nil {
			return nil, err
		}
		for suffix, pem := range map[string][]byte{".crt": pair.Cert, ".key": pair.Key, "-ca.crt": root.Cert} {
			if err := os.WriteFile(m.dir+suffix, pem, 0o600); err != nil {
				return nil, err
			}
		}
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		m.Address = listener.Addr().String()
		m.transport, err = m.newTransport(listener)
		if err != nil {
			return nil, err
		}
		c = append(c, m)
	}
	return c, nil
}

func (m *member) openStorage() (storage.Log, storage.Snapshots, error) {
	log, err := badgerlog.Open(badgerlog.Options{Dir: m.dir, ClusterName: clusterName, Member: m.ID, MemberName: m.Name})
	if err != nil {
		return nil, nil, err
	}
	snapshots, err := snapstore.Open(snapstore.Options{Dir: filepath.Join(m.dir, "snapshots")})
	if err != nil {
		return nil, nil, errors.Join(err, log.Close())
	}
	return log, snapshots, nil
}

func (m *member) newTransport(listener net.Listener) (transport.Transport, error) {
	certificates, err := credentials.Load(credentials.Config{
		Cert: m.dir + ".crt", Key: m.dir + ".key", Authority: m.dir + "-ca.crt", Cluster: clusterName, Member: m.Name,
	})
	if err != nil {
		return nil, err
	}
	return tcp.New(tcp.Config{Listener: listener, Advertise: m.Address, Credentials: certificates})
}

// start bootstraps with members, joins through join, or resumes from the member's directory.
func (m *member) start(members []raft.Member, join []string) (err error) {
	m.machine, err = wrap(&m.state)
	if err != nil {
		return err
	}
	log, snapshots, err := m.openStorage()
	if err != nil {
		return err
	}
	m.node, err = node.Start(node.Config{
		ID: m.ID, Name: m.Name, Address: m.Address, Members: members, Join: join,
		NameHash: transport.NameHash(clusterName), CheckQuorum: true, ElectionTimeoutMin: time.Second,
		Log: log, Snapshots: snapshots, Transport: m.transport, StateMachine: m.machine,
	})
	if err != nil {
		return errors.Join(err, log.Close(), snapshots.Close())
	}
	return nil
}

// destroy simulates the loss of a machine. The transport closes first, so that the member cannot
// transfer leadership.
func (m *member) destroy(ctx context.Context) error {
	if err := m.transport.Close(ctx); err != nil {
		return err
	}
	if err := m.node.Stop(ctx); err != nil {
		return err
	}
	return os.RemoveAll(m.dir)
}

func (c cluster) awaitReady(ctx context.Context) error {
	for _, m := range c {
		select {
		case <-m.node.Ready():
		case <-m.node.Done():
			return m.node.Err()
		case <-ctx.Done():
			return fmt.Errorf("member %s is not ready: %w", m.Name, ctx.Err())
		}
	}
	return nil
}

// awaitLeader returns the leader's position in c.
func (c cluster) awaitLeader(ctx context.Context) (int, error) {
	for ctx.Err() == nil {
		for i, m := range c {
			if m.node.LeadershipContext().Err() == nil {
				return i, nil
			}
		}
		time.Sleep(backoff)
	}
	return 0, fmt.Errorf("no leader was elected: %w", ctx.Err())
}

func (c cluster) stop() (err error) {
	for _, m := range c {
		if m.node != nil {
			err = errors.Join(err, m.node.Stop(context.Background()))
		}
	}
	return err
}
