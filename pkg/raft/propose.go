package raft

import (
	"fmt"
	"time"
)

// Propose appends all of the proposals to the leader's log, or none of them. A proposal is
// committed when Output.Apply contains its index with the returned term. An entry with a different
// term at that index means that the proposal was lost. The core retains the data, so the caller
// must not modify it afterwards.
//
// ErrNotLeader, ErrTransferring, ErrBusy and ErrTooLarge mean that nothing was appended.
func (c *Core) Propose(ps []Proposal, now time.Duration) (first, term uint64, err error) {
	c.beginInput(now)
	if err := c.mayPropose(); err != nil {
		return 0, 0, err
	}
	bytes := 0
	for i := range ps {
		size := entryOverheadBytes + len(ps[i].Data)
		if size > c.cfg.MaxMessageBytes {
			return 0, 0, fmt.Errorf("%w: %d bytes exceeds the limit of %d", ErrTooLarge, size, c.cfg.MaxMessageBytes)
		}
		bytes += size
		switch ps[i].Kind {
		case EntryCommand:
		case EntryConfig:
			if err := c.checkConfigProposal(ps, i); err != nil {
				return 0, 0, err
			}
		default:
			return 0, 0, fmt.Errorf("raft: cannot propose an entry of kind %d", ps[i].Kind)
		}
	}
	switch {
	case len(ps) == 0:
		return c.log.last + 1, c.hard.Term, nil
	case bytes > c.cfg.MaxUncommittedBytes:
		return 0, 0, fmt.Errorf("%w: batch of %d bytes exceeds the limit of %d",
			ErrTooLarge, bytes, c.cfg.MaxUncommittedBytes)
	case c.lead.uncommittedBytes+bytes > c.cfg.MaxUncommittedBytes, c.applies.full(c.cfg.MaxApplyBytes):
		return 0, 0, ErrBusy
	}
	defer c.finishInput()
	first = c.log.last + 1
	at := c.clock.at(c.now)
	c.batch = c.batch[:0]
	for i := range ps {
		c.batch = append(c.batch, Entry{Index: first + uint64(i), Term: c.hard.Term, Time: at, Wall: ps[i].Wall,
			Kind: ps[i].Kind, Data: ps[i].Data})
	}
	c.lead.uncommittedBytes += bytes
	c.append(c.batch)
	clear(c.batch)
	return first, c.hard.Term, nil
}

func (c *Core) mayPropose() error {
	switch {
	case c.role != Leader:
		return ErrNotLeader
	case c.lead.transfer.to != 0:
		return ErrTransferring
	}
	return nil
}

// appendOwn appends an entry that the core itself generates.
func (c *Core) appendOwn(kind EntryKind, data []byte) {
	e := Entry{Index: c.log.last + 1, Term: c.hard.Term, Time: c.clock.at(c.now), Kind: kind, Data: data}
	c.lead.uncommittedBytes += e.Size()
	c.append([]Entry{e})
}

// ProposeConfChange appends a configuration, which takes effect immediately. A change may add or
// remove at most one voter. It is allowed only after the previous configuration and an entry from
// the current term are committed. Otherwise two leaders could commit with disjoint majorities
// (Ongaro, raft-dev mailing list, 2015). A change also returns ErrChangePending while its quorum
// needs a voter whose incarnation the leader has not recorded yet.
func (c *Core) ProposeConfChange(next Configuration, now time.Duration) (index uint64, err error) {
	p := []Proposal{{Kind: EntryConfig, Data: next.Encode()}}
	index, _, err = c.Propose(p, now)
	return index, err
}

func (c *Core) checkConfigProposal(ps []Proposal, i int) error {
	if len(ps) > 1 {
		return fmt.Errorf("%w: it cannot be batched with other proposals", ErrChangePending)
	}
	if !c.ready() || c.configs.pending(c.log.commit) {
		return ErrChangePending
	}
	next, err := DecodeConfiguration(ps[i].Data)
	if err != nil {
		return err
	}
	if err := checkChange(c.current().conf, next); err != nil {
		return err
	}
	// An unrecorded voter cannot acknowledge the change, and the pending change would keep the
	// leader from recording that voter.
	if hasRecordedQuorum(c.current().conf) && !hasRecordedQuorum(next) {
		return fmt.Errorf("%w: the new quorum needs a voter that has not contacted the leader yet", ErrChangePending)
	}
	return nil
}

// firstConfiguration returns the configuration that the first leader of a new cluster appends. It
// contains the permanent, random cluster ID and the incarnations that the members have presented.
func (c *Core) firstConfiguration() Configuration {
	conf := c.withSeenIncarnations(c.current().conf)
	if conf.ClusterID.IsZero() {
		conf.ClusterID = c.cfg.NewClusterID
	}
	return conf
}

// withSeenIncarnations returns a copy of conf in which missing incarnations are filled in with the
// observed ones.
func (c *Core) withSeenIncarnations(conf Configuration) Configuration {
	conf = conf.Clone()
	for i := range conf.Members {
		m := &conf.Members[i]
		if !m.Incarnation.IsZero() {
			continue
		}
		if m.ID == c.id {
			m.Incarnation = c.cfg.Incarnation
		} else if p := c.peer(m.ID); p != nil {
			m.Incarnation = p.seenIncarnation
		}
	}
	return conf
}

// Config returns the current configuration, which may be uncommitted, and the index of its entry.
// The static configuration has index 0.
func (c *Core) Config() (Configuration, uint64) {
	at := c.current()
	return at.conf.Clone(), at.index
}
