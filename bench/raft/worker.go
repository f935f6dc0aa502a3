package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strconv"
	"time"
)

const (
	replicas = 3
	// electionTimeout is the same in all libraries. It is long enough that a saturated process
	// keeps its leader.
	electionTimeout = time.Second
	// timeout limits each wait of a worker.
	timeout = time.Minute
)

// replica is one running member of a cluster.
type replica struct {
	leads func() bool
	// propose returns once this member has applied data. The library may retain data.
	propose func(ctx context.Context, data []byte) error
}

// libraries maps a name to the function that starts the member with addresses[self].
var libraries = map[string]func(self int, addresses []string, dir string, s *state) (replica, error){
	"coordd":         startCoordd,
	"dragonboat":     startDragonboat,
	"hashicorp-wal":  startHashicorpWAL,
	"hashicorp-bolt": startHashicorpBolt,
}

// job is the driver's first message to a worker.
type job struct {
	Library        string
	Cell           cell
	Dir            string
	Addresses      []string
	Warm, Duration time.Duration
	Profile        string // file for a CPU profile, or empty
}

// signal is the message by which a worker reports a leader, and the driver starts the load.
type signal struct{}

// work runs one job. The cluster ends with the process.
func work(stdin io.Reader, stdout io.Writer) error {
	requests := json.NewDecoder(stdin)
	responses := json.NewEncoder(stdout)
	var j job
	if err := requests.Decode(&j); err != nil {
		return fmt.Errorf("failed to read the job: %w", err)
	}
	members, states, err := startCluster(&j)
	if err != nil {
		return err
	}
	if _, err := awaitLeader(members); err != nil {
		return err
	}
	if err := responses.Encode(signal{}); err != nil {
		return err
	}
	if err := requests.Decode(new(signal)); err != nil {
		return fmt.Errorf("failed to wait for the driver: %w", err)
	}
	leader, err := awaitLeader(members)
	if err != nil {
		return err
	}
	warmUp, err := j.Cell.load(leader, j.Warm)
	if err != nil {
		return err
	}
	var m measurement
	err = profile(j.Profile, func() (err error) {
		m, err = measure(j.Cell, leader, j.Duration)
		return err
	})
	if err != nil {
		return err
	}
	acknowledged := uint64(len(warmUp) + m.Proposals)
	if err := await(func() error { return agree(states, acknowledged) }); err != nil {
		return err
	}
	return responses.Encode(m)
}

func startCluster(j *job) (members []replica, states []*state, err error) {
	for i := range j.Addresses {
		dir := filepath.Join(j.Dir, strconv.Itoa(i))
		if err := os.Mkdir(dir, 0o700); err != nil {
			return nil, nil, err
		}
		s := new(state)
		member, err := libraries[j.Library](i, j.Addresses, dir, s)
		if err != nil {
			return nil, nil, fmt.Errorf("failed to start replica %d of %s: %w", i, j.Library, err)
		}
		members = append(members, member)
		states = append(states, s)
	}
	return members, states, nil
}

func awaitLeader(members []replica) (leader replica, err error) {
	err = await(func() error {
		for _, member := range members {
			if member.leads() {
				leader = member
				return nil
			}
		}
		return errors.New("cluster has no leader")
	})
	return leader, err
}

// await polls until check succeeds, and returns its last error after the timeout.
func await(check func() error) error {
	deadline := time.Now().Add(timeout)
	for {
		err := check()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// profile calls f, and writes its CPU profile to path unless path is empty.
func profile(path string, f func() error) error {
	if path == "" {
		return f()
	}
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	if err := pprof.StartCPUProfile(file); err != nil {
		return errors.Join(err, file.Close())
	}
	err = f()
	pprof.StopCPUProfile()
	return errors.Join(err, file.Close())
}
