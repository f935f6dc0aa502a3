package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
	"github.com/coordd/coordd/pkg/transport"
)

const clusterName = "replicatedmap"

// settings configures one member.
type settings struct {
	id        raft.MemberID
	members   []raft.Member // static member list for bootstrap
	join      []string      // addresses of a running cluster to join instead
	dataDir   string        // holds the log and snapshots; empty means in memory
	transport transport.Transport
	address   string       // listen address of the transport
	web       net.Listener // HTTP listener
	out       *terminal    // destination of the printed events
	logger    hclog.Logger // optional

	electionTimeout time.Duration // minimum; 0 selects the default
	writeInterval   time.Duration // between increments of the counter; 0 disables them
	autoReplace     bool          // replace members that restart without their log
}

// member is a running member.
type member struct {
	node      *node.Node
	state     *Map
	snapshots storage.Snapshots
	web       *http.Server
	url       string // base URL of the HTTP server
	printer   printer
	restarts  restarts

	background sync.WaitGroup
	cancel     context.CancelFunc // stops the playground's goroutines
}

// start opens the log and the snapshot store, starts the node and serves HTTP.
func start(s settings) (*member, error) {
	log, snapshots, err := openStorage(&s)
	if err != nil {
		return nil, err
	}
	m := &member{state: NewMap(), snapshots: snapshots, url: "http://" + s.web.Addr().String(),
		printer: printer{to: s.out, name: nameOf(s.id)}, restarts: make(restarts, 1)}
	m.node, err = node.Start(node.Config{
		ID: s.id, Name: nameOf(s.id), Members: s.members, Join: s.join, Address: s.address, Version: 1,
		ClusterHash: hashOf(s.members), NameHash: transport.NameHash(clusterName),
		Log: log, Snapshots: snapshots, Transport: watchedTransport{s.transport, m.restarts},
		StateMachine: printingMap{m.state, &m.printer},
		CheckQuorum:  true,
		// Low limits make snapshots easy to observe: take one every 1,000 entries, and retain at
		// most 500 entries.
		CompactionPolicy: node.LogSize{Bytes: 1 << 20, Entries: 1000},
		Limits:           node.Limits{TrailingEntries: 100, CatchUpEntries: 500},
		OnStart: func(n *node.Node, metadata map[string]string) {
			metadata["http"] = m.url // replicated with the configuration
			events, _ := n.Events()  // subscribe here so that no events are missed
			m.background.Go(func() { m.printer.follow(events) })
		},
		OnRequest: m.handleRequest,
		OnNotify:  m.restarts.handleNotify,
		Logger:    s.logger,

		ElectionTimeoutMin: s.electionTimeout,
	})
	if err != nil { // the caller still owns the log
		m.background.Wait()
		return nil, errors.Join(err, log.Close(), snapshots.Close())
	}
	m.web = &http.Server{Handler: m.handler(), ReadHeaderTimeout: 5 * time.Second}
	go m.web.Serve(s.web) // returns on Shutdown
	status := m.node.Status()
	m.printer.printf("serving %s; members: %s", m.url, namesOf(activeConfiguration(&status).Members))
	m.startPlayground(&s)
	return m, nil
}

// stop shuts a member down gracefully: stop accepting requests, transfer leadership, then close the
// storage.
func (m *member) stop(ctx context.Context) error {
	m.cancel()
	err := errors.Join(m.web.Shutdown(ctx), m.node.Stop(ctx), m.snapshots.Close())
	m.background.Wait() // the node has closed the event channel
	return err
}

// openStorage opens the log and the snapshot store in the member's directory, or in memory if no
// directory is set.
func openStorage(s *settings) (storage.Log, storage.Snapshots, error) {
	if s.dataDir == "" {
		return storage.NewMemory(), snapstore.NewMemory(), nil
	}
	log, err := badgerlog.Open(badgerlog.Options{Dir: filepath.Join(s.dataDir, "log"), ClusterName: clusterName,
		Member: s.id, MemberName: nameOf(s.id), Logger: s.logger})
	if err != nil {
		return nil, nil, err
	}
	snapshots, err := snapstore.Open(snapstore.Options{Dir: filepath.Join(s.dataDir, "snapshots"), Logger: s.logger})
	if err != nil {
		return nil, nil, errors.Join(err, log.Close())
	}
	return log, snapshots, nil
}

func nameOf(id raft.MemberID) string { return fmt.Sprintf("node-%d", uint64(id)) }

func namesOf(members []raft.Member) string {
	if len(members) == 0 {
		return "none yet"
	}
	var names []string
	for _, m := range members {
		names = append(names, m.Name)
	}
	return strings.Join(names, ", ")
}

// hashOf hashes the cluster name and the static member list. Peers compare their hashes until both
// have a cluster ID, so that nodes started with different lists reject each other. A joining node
// has a zero hash.
func hashOf(members []raft.Member) [16]byte {
	if len(members) == 0 {
		return [16]byte{}
	}
	list := []string{clusterName}
	for _, m := range members {
		list = append(list, fmt.Sprintf("%d=%s", uint64(m.ID), m.Address))
	}
	return transport.NameHash(strings.Join(list, "\n"))
}
