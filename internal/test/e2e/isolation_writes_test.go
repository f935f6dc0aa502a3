//go:build e2e

package e2e

import (
	"fmt"
	"runtime"
	"slices"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// metadataCallers fit into the rest of the quota, each with fullMetadata.
const metadataCallers = 64

// step sends a request of a round that several verbs share. Only the entry's verb is measured.
func (c *floodCaller) step(v *verb.Spec, name string, body fields) floodResponse {
	if v == c.run.entry.verb {
		return c.hit(name, body)
	}
	return c.call(v, name, body)
}

func fenceOf(granted floodResponse) fields { return fields{"fence": granted.get("fence")} }

// holdOwnLock returns a request that declares a hold, and therefore starts a deadlock search.
func (c *floodCaller) holdOwnLock() fields {
	return c.once(func() fields {
		return fields{"holding": []string{c.call(verb.LockAcquire, fmt.Sprint("own/", c.id), nil).text("fence")}}
	})
}

// handOverRound passes a hold with full metadata to a second session.
func handOverRound(acquire, release *verb.Spec, body fields) func(*floodCaller) {
	return func(c *floodCaller) {
		sessions := c.once(func() fields { return fields{"from": c.open(nil), "to": c.open(nil)} })
		from, to := sessions["from"].(*floodSession), sessions["to"].(*floodSession)
		c.session = from
		held := fenceOf(c.call(acquire, c.ownName(), body))
		c.session = to
		c.call(acquire, c.ownName(), body)
		ticket := to.seq
		c.session = from
		c.hit(c.ownName(), held.with(fields{"to": to.id}))
		c.session = to
		granted := c.call(verb.LockCancel, c.ownName(), fields{"ticket": ticket}) // returns the new token
		c.call(release, c.ownName(), fenceOf(granted))
	}
}

// watchRound subscribes to all events of the namespace, except for a few callers that cause events
// and fetch them again.
func watchRound(c *floodCaller) {
	if c.id < changers {
		held := c.call(verb.LockAcquire, c.ownName(), nil)
		c.call(verb.LockRelease, c.ownName(), fenceOf(held))
		c.hit("", fields{"after_index": held.get("index")})
		return
	}
	watch, err := c.nc.Subscribe(subjects.ClientPrefix+floodNamespace+".watch.>", func(*nats.Msg) {})
	if err != nil {
		c.abort("Subscribe returned %v, want a subscription", err)
	}
	c.markReady()
	<-c.run.ctx.Done()
	_ = watch.Unsubscribe() // fails only if the connection is closed
	runtime.Goexit()
}

// lockEntries are the commands of sessions, locks, elections, barriers and latches.
func lockEntries() []floodEntry {
	large := fields{"metadata": fullMetadata}
	candidate := large.with(fields{"value": longValue})
	opening := large.with(fields{"ttl": "3600s", "secret": floodSecret, "owner": longOwner})
	heldNames := nameList(maxAcquireAll, func(i int) string { return longName("held/", i) })
	chainNames := nameList(maxAcquireAll, chainLink)
	return slices.Concat(
		forVerbs(floodEntry{fixture: holdsFixture, callers: metadataCallers, round: func(c *floodCaller) {
			opened := c.step(verb.SessionOpen, "", opening)
			c.call(verb.SessionClose, "", fields{"session": opened.text("session"), "secret": floodSecret})
		}}, verb.SessionOpen),
		forVerbs(floodEntry{fixture: holdsFixture, callers: metadataCallers, round: func(c *floodCaller) {
			taken := c.hit(c.ownName(), opening.with(candidate))
			c.call(verb.SessionClose, "", fields{"session": taken.text("session"), "secret": floodSecret})
		}}, verb.LockTake),
		forVerbs(floodEntry{fixture: holdsFixture, heavy: true, round: func(c *floodCaller) {
			c.hit("", c.state().huge.credentials())
		}}, verb.SessionKeepalive),
		forVerbs(floodEntry{fixture: holdsFixture, heavy: true, consumes: true, round: func(c *floodCaller) {
			c.hit("", c.state().huge.credentials().with(fields{"nonce": []byte(fmt.Sprint(c.run.solo, c.id, c.round))}))
		}}, verb.SessionResume),
		forVerbs(floodEntry{fixture: emptyFixture, callers: 3, round: func(c *floodCaller) {
			prefix := c.unusedPrefix()
			c.acquireMany(maxSessionHolds, func(i int) string { return fmt.Sprint(prefix, i) })
			c.hit("", nil)
			c.session = nil
		}}, verb.SessionClose),

		forVerbs(floodEntry{fixture: holdsFixture, round: func(c *floodCaller) {
			c.hit(c.ownName(), fenceOf(c.call(verb.LockAcquire, c.ownName(), nil)))
		}}, verb.LockRelease),
		forVerbs(floodEntry{fixture: holdsFixture, label: "watchers", callers: longFloodCallers, round: watchRound},
			verb.LockChanges),
		forVerbs(floodEntry{fixture: crowdFixture, label: "crowd", callers: metadataCallers, round: func(c *floodCaller) {
			c.step(verb.LockAcquire, crowdedName, large.with(fields{"mode": "SEMAPHORE", "limit": crowdHolders}))
			c.step(verb.LockCancel, crowdedName, fields{"ticket": c.session.seq})
		}}, verb.LockAcquire, verb.LockCancel),
		forVerbs(floodEntry{fixture: crowdFixture, round: sends(crowdedName, fields{"limit": crowdHolders})},
			verb.LockResize),
		forVerbs(floodEntry{fixture: chainFixture, label: "chain", heavy: true, round: func(c *floodCaller) {
			c.hit(chainLink(0), c.holdOwnLock())
			c.call(verb.LockCancel, chainLink(0), fields{"ticket": c.session.seq})
		}}, verb.LockAcquire),
		forVerbs(floodEntry{fixture: chainFixture, label: "deadlock", callers: chainClosers, want: coorddv1.CodeDeadlock,
			round: func(c *floodCaller) { c.hit(chainLink(chainLinks/2), c.closeChain()) }}, verb.LockAcquire),
		// The description of this cycle exceeds the size of a NATS message.
		forVerbs(floodEntry{fixture: chainFixture, label: "longest-deadlock", callers: chainClosers,
			want:  coorddv1.CodeDeadlock,
			round: func(c *floodCaller) { c.hit(chainLink(0), c.closeChain()) }}, verb.LockAcquire),
		forVerbs(floodEntry{fixture: chainFixture, label: "chain", callers: 48, round: func(c *floodCaller) {
			c.hit("", c.holdOwnLock().with(fields{"names": chainNames}))
			c.call(verb.LockCancel, chainLink(0), fields{"ticket": c.session.seq})
		}}, verb.LockAcquireAll),
		forVerbs(floodEntry{fixture: emptyFixture, label: "granted", callers: 64, round: func(c *floodCaller) {
			prefix := c.unusedPrefix()
			c.hit("", fields{"names": nameList(maxAcquireAll, func(i int) string { return longName(prefix, i) })})
			c.closeSession()
		}}, verb.LockAcquireAll),
		forVerbs(floodEntry{fixture: holdsFixture, label: "locked", want: coorddv1.CodeLocked,
			round: sends("", fields{"names": heldNames, "wait": "0s"})}, verb.LockAcquireAll),
		// Each lock is charged for the metadata, so one request almost fills the quota.
		forVerbs(floodEntry{fixture: emptyFixture, label: "metadata", callers: 1, round: func(c *floodCaller) {
			c.hit("", large.with(fields{"names": heldNames}))
			c.closeSession()
		}}, verb.LockAcquireAll),
		forVerbs(floodEntry{fixture: holdsFixture, callers: metadataCallers / 2,
			round: handOverRound(verb.LockAcquire, verb.LockRelease, large)}, verb.LockHandOver),

		forVerbs(floodEntry{fixture: holdsFixture, callers: metadataCallers / 2,
			round: handOverRound(verb.ElectionCampaign, verb.ElectionResign, candidate)}, verb.ElectionHandOver),
		forVerbs(floodEntry{fixture: holdsFixture, callers: metadataCallers, round: func(c *floodCaller) {
			c.step(verb.ElectionResign, c.ownName(), fenceOf(c.step(verb.ElectionCampaign, c.ownName(), candidate)))
		}}, verb.ElectionCampaign, verb.ElectionResign),
		forVerbs(floodEntry{fixture: holdsFixture, callers: 400, round: func(c *floodCaller) {
			held := c.once(func() fields {
				return fenceOf(c.call(verb.ElectionCampaign, c.ownName(),
					fields{"value": longValue}))
			})
			c.hit(c.ownName(), held.with(fields{"value": longValue}))
		}}, verb.ElectionProclaim),

		forVerbs(floodEntry{fixture: emptyFixture, round: func(c *floodCaller) {
			c.hit(longName("barrier/", 0), fields{"parties": 10_000})
			if c.round%8 == 7 { // on a fast machine, the session's ended waits would fill the quota
				c.closeSession()
			}
		}}, verb.BarrierWait),
		forVerbs(floodEntry{fixture: emptyFixture, round: func(c *floodCaller) {
			c.hit(longName("latch/", 0), nil)
			c.call(verb.LockCancel, longName("latch/", 0), fields{"ticket": c.session.seq})
		}}, verb.LatchWait),
		// Each of these requests passes thousands of waiters.
		forVerbs(floodEntry{fixture: emptyFixture, callers: 6, round: func(c *floodCaller) {
			name := fmt.Sprint("latch/", c.id)
			c.call(verb.LatchSet, name, fields{"count": 1})
			c.callAll(4*maxBatch, maxBatch, func(int) fields { return batchCommand(verb.LatchWait, name, nil) })
			c.hit(name, nil)
		}}, verb.LatchSet, verb.LatchCountDown),
	)
}

// attemptJob acquires the caller's lock for a job with the longest key.
func (c *floodCaller) attemptJob() (held fields) {
	return fenceOf(c.call(verb.LockAcquire, c.ownName(), fields{"metadata": fields{"once": longName("", c.round)}}))
}

// jobEntries are the commands of jobs and shard groups.
func jobEntries() []floodEntry {
	const jobCallers = 512
	failure := fields{"reason": padded(128, "", 0), "exit_code": 1}
	return slices.Concat(
		forVerbs(floodEntry{fixture: jobsFixture, callers: jobCallers, round: func(c *floodCaller) {
			c.step(verb.LockFail, c.ownName(), c.attemptJob().with(failure))
			c.step(verb.JobForget, c.ownName(), nil)
		}}, verb.LockFail, verb.JobForget),
		forVerbs(floodEntry{fixture: jobsFixture, callers: jobCallers, round: func(c *floodCaller) {
			c.hit(c.ownName(), c.attemptJob().with(fields{"key": longName("", c.round)}))
			c.call(verb.LockUnmark, c.ownName(), fields{"all": true})
		}}, verb.LockDone),
		// The single request and the flood each delete the marks of one big job.
		forVerbs(floodEntry{fixture: jobsFixture, callers: jobCallers, consumes: true, round: func(c *floodCaller) {
			name := c.ownName()
			switch {
			case c.run.solo:
				name = bigJob(0)
			case c.id == 0 && c.round == 0:
				name = bigJob(1)
			default:
				c.call(verb.LockDone, name, c.attemptJob().with(fields{"key": longName("", c.round)}))
			}
			c.hit(name, fields{"all": true})
		}}, verb.LockUnmark),

		forVerbs(floodEntry{fixture: shardsFixture, callers: shard.MaxWorkers - bigGroupWorkers,
			round: func(c *floodCaller) {
				c.hit("", shardReport(bigGroup, bigGroupWorkers+c.id).with(fields{"failing": 8 + c.round}))
			}}, verb.ShardReport),
		forVerbs(floodEntry{fixture: shardsFixture, callers: jobCallers, round: func(c *floodCaller) {
			group := shard.Group(padded(shard.MaxGroupBytes, "own", c.id))
			c.call(verb.ShardReport, "", shardReport(group, 0))
			c.call(verb.ShardReport, "", fields{"group": group, "exit": true})
			c.hit("", fields{"group": group})
		}}, verb.ShardForget),
	)
}

// idEntries are the commands of sequences, worker pools and timestamps.
func idEntries() []floodEntry {
	const freeSlots = 1000 // of sequences, reserved numbers and workers
	return slices.Concat(
		forVerbs(floodEntry{fixture: idsFixture, round: sends("", fields{"count": verb.MaxTimestamps})}, verb.TSWindow),
		forVerbs(floodEntry{fixture: idsFixture, round: sends(longName("sequence/", 0), fields{"count": 1_000_000})},
			verb.IDAlloc),
		forVerbs(floodEntry{fixture: idsFixture, round: sends(longName("sequence/", 1), fields{"count": 1000})},
			verb.IDNext),
		forVerbs(floodEntry{fixture: idsFixture, round: func(c *floodCaller) {
			c.hit(longName("sequence/", 2+c.id), fields{"to": c.state().advanced.Add(1) + 1})
		}}, verb.IDAdvance),
		forVerbs(floodEntry{fixture: idsFixture, callers: freeSlots, round: func(c *floodCaller) {
			c.step(verb.IDCreate, c.ownName(), nil)
			c.step(verb.IDDelete, c.ownName(), nil)
		}}, verb.IDCreate, verb.IDDelete),
		forVerbs(floodEntry{fixture: idsFixture, callers: freeSlots, round: func(c *floodCaller) {
			reserved := c.step(verb.IDReserve, "dense", nil)
			c.step(verb.IDConfirm, "dense",
				fenceOf(reserved).with(fields{"number": reserved.get("number"), "give_back": true}))
		}}, verb.IDReserve, verb.IDConfirm),
		// Each run has its own pool, because a stopped caller leaves its lease behind.
		forVerbs(floodEntry{fixture: idsFixture, callers: freeSlots, round: func(c *floodCaller) {
			pool := longName("pool/"+c.run.entry.name(), 0)
			leased := c.step(verb.WorkerAcquire, pool, fields{"window": "60s"})
			lease := fields{"worker": leased.get("worker"), "lease": leased.get("lease")}
			for extending := c.run.entry.verb == verb.WorkerExtend; extending; extending = !c.run.solo {
				c.hit(pool, lease)
			}
			c.step(verb.WorkerRelease, pool, lease.with(fields{"unused_from": leased.get("ts_lo")}))
		}}, verb.WorkerAcquire, verb.WorkerExtend, verb.WorkerRelease),
	)
}
