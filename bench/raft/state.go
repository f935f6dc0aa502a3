package main

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"sync"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// digest summarizes a sequence of commands, including their order.
type digest struct {
	Commands uint64
	Checksum uint32
}

func (d digest) save(w io.Writer) error { return binary.Write(w, binary.BigEndian, d) }

// state is the state machine of every library.
type state struct {
	mu      sync.Mutex
	applied digest
}

func (s *state) apply(command []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.applied.Commands++
	s.applied.Checksum = crc32.Update(s.applied.Checksum, castagnoli, command)
}

func (s *state) digest() digest {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.applied
}

func (s *state) restore(r io.Reader) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return binary.Read(r, binary.BigEndian, &s.applied)
}

// agree checks that all replicas applied the same commands in the same order, and as many commands
// as the leader acknowledged.
func agree(states []*state, acknowledged uint64) error {
	first := states[0].digest()
	for i, s := range states {
		switch d := s.digest(); {
		case d.Commands != acknowledged:
			return fmt.Errorf("replica %d applied %d commands, want %d", i, d.Commands, acknowledged)
		case d != first:
			return fmt.Errorf("replica %d has checksum %08x, but replica 0 has %08x", i, d.Checksum, first.Checksum)
		}
	}
	return nil
}
