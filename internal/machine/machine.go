package machine

import (
	"errors"
	"fmt"
	"math"

	"github.com/tidwall/btree"

	"github.com/coordd/coordd/internal/base/fair"
	"github.com/coordd/coordd/internal/machine/ring"
	"github.com/coordd/coordd/internal/protocol/fenceset"
	"github.com/coordd/coordd/pkg/idgen"
	"github.com/coordd/coordd/pkg/locks"
)

// ErrDiverged is wrapped by Result.Err when an entry is out of order or cannot be decoded by this
// version. The node must stop.
var ErrDiverged = errors.New("machine: cannot apply entry")

// Entry is one committed log entry.
type Entry struct {
	Index, Term uint64
	Time        int64 // cluster time when appended, in nanoseconds
	Wall        int64 // the leader's wall clock when appended, in Unix nanoseconds; 0 if unknown
	Command     bool  // false for no-op and configuration entries
	Data        []byte
	// Audience affects only the replies, never the state. If it is nil, all replies are complete.
	Audience Audience
	Meter    Meter // optional
}

// Meter lets the caller time commands, because the machine has no clock.
type Meter interface {
	// Mark is called before the first command of an entry, and after each command.
	Mark()
}

func (e *Entry) mark() {
	if e.Meter != nil {
		e.Meter.Mark()
	}
}

// Audience represents the recipients of an entry's replies on this member.
type Audience interface {
	// NeedsList reports whether the reply to a keepalive must list the session's holds and waits.
	// holds is the digest of the holds, or None if the client has more to learn than its holds.
	NeedsList(session uint64, holds fenceset.Digest) bool
}

// state is the replicated state. A View is a copy of it with copy-on-write tables.
type state struct {
	index, term uint64
	now         int64 // cluster time
	endedUpTo   int64 // all deadlines up to this time have expired
	// Latest known wall clock. It is used for display and, subject to bounds checks, for worker
	// leases and timestamps.
	wall        int64
	serving     bool
	domain      uint16
	lastSession uint64
	version     byte // highest entry version applied; all members support its behavior

	sessions *btree.Map[uint64, *session]
	tickets  *btree.BTreeG[*ticket] // by (session, seq)
	locks    *locks.Table
	barriers locks.Barriers
	latches  locks.Latches
	seqs     *idgen.Table

	v7Stamp int64 // the last RangeReply.Stamp; v7Term is the term of its entry
	v7Term  uint64

	timelines timelines           // lock histories
	ranges    ring.Buffer[Origin] // history of allocated ranges

	pools      *idgen.Pools
	clock      idgen.Clock
	stamps     idgen.Stamps
	rectangles ring.Buffer[Origin] // history of worker windows

	takes  takeTable
	recent recent
	spent  *btree.BTreeG[spentGroup] // by (expiry, namespace)

	marks *btree.Map[string, *Mark] // by markID
	// marksIn counts marks per namespace. It is not in spaces because views must be able to read
	// it.
	marksIn   *btree.Map[string, int]
	markBytes *btree.Map[string, int] // the charges of the marks, by namespace

	jobs   jobTable
	shards shardTable
	quotas quotaTable

	secret   *ClusterSecret // nil until the upgrade is finished
	defaults *defaultTable

	totals totals
}

// totals holds counters since the cluster was created.
type totals struct {
	grants, releases, expiredHolds, expiredSessions, timeouts, forced uint64
	idsAllocated, idRanges                                            uint64
	duplicates, quotaRejections, sessionsOpened                       uint64
}

// Machine is the replicated state machine. Create one with New or Restore.
type Machine struct {
	state

	// stamp is incremented by View. A session record with an older stamp may be shared with a view
	// and must be copied before it is modified.
	stamp uint64

	// The following fields are derived from the state and are not saved.
	due           *btree.BTreeG[due] // index of all deadlines
	nonces        map[digest]uint64  // maps the digest of (namespace, secret, nonce) to the session
	spaces        map[string]*space  // counters of each non-empty namespace
	freeTimelines freeList           // free locks that have a timeline
	live          View
	// spaceNames holds the keys of spaces in order, and "": a tree that became empty would allocate
	// a new root for the next namespace.
	spaceNames btree.Set[string]
	spentIDs   spentIndex

	rangeUsage, rectangleUsage fair.Pool // the records of each namespace in the allocation history

	groupOfSession map[uint64]string         // key of the shard group in which a session has an entry
	members        *btree.BTreeG[memberHold] // by group and fencing token

	audience  Audience // of the entry being applied
	entryWork entryWork

	// Effects of the entry being applied. All slices except events, deadlocks and missed are
	// reused for the next entry.
	events          []Event
	changes         []Change
	deadlocks       []Deadlock
	missed          []RunSpan
	waited, held    []int64
	lastTimeline    *timeline // caches the timeline and lock key of the last transition
	lastTimelineKey string

	// Scratch space, empty between uses.
	commands      []Command
	hashes        []uint64
	grants        []locks.Grant
	ownTickets    []*ticket
	ending        []due
	touched       []string // keys of locks whose queues lost a waiter
	bodies        bodyPool
	spareSlot     *freeSlot // may be nil
	transitionBuf []byte    // buffer for encoding one transition
	jobBuf        encodedJob
	singleKey     [1]string
	pivot         ticket
}

// New returns a machine to which no entries have been applied.
func New() *Machine {
	m := &Machine{
		rangeUsage:     fair.Pool{Capacity: historyRanges},
		rectangleUsage: fair.Pool{Capacity: historyRectangles},
		state: state{
			sessions: btree.NewMap[uint64, *session](0),
			tickets:  btree.NewBTreeGOptions(ticketOrder, btree.Options{NoLocks: true}),
			locks:    locks.New(),
			barriers: *locks.NewBarriers(),
			latches:  *locks.NewLatches(),
			seqs:     idgen.NewTable(),

			timelines: newTimelines(),
			ranges:    ring.New[Origin](historyRanges),
			version:   1,

			pools:      idgen.NewPools(),
			rectangles: ring.New[Origin](historyRectangles),

			takes:  newTakeTable(),
			recent: newRecent(),
			spent:  btree.NewBTreeGOptions(spentOrder, btree.Options{NoLocks: true}),

			marks:     btree.NewMap[string, *Mark](0),
			marksIn:   btree.NewMap[string, int](0),
			markBytes: btree.NewMap[string, int](0),
			jobs:      newJobTable(),
			shards:    newShardTable(),
			quotas:    newQuotaTable(),
			defaults:  new(defaultTable),
		},
		stamp:  1,
		due:    btree.NewBTreeGOptions(dueOrder, btree.Options{NoLocks: true}),
		nonces: map[digest]uint64{},
		spaces: map[string]*space{},

		groupOfSession: map[uint64]string{},
		members:        btree.NewBTreeGOptions(memberOrder, btree.Options{NoLocks: true}),
	}
	m.live = View{s: &m.state, m: m}
	m.spaceNames.Insert("")
	return m
}

// Apply executes one committed entry. If Result.Err is set, the state is unchanged.
func (m *Machine) Apply(e Entry) Result {
	if e.Index != m.index+1 {
		return Result{Err: fmt.Errorf("%w: index %d does not follow %d", ErrDiverged, e.Index, m.index)}
	}
	if e.Term < m.term {
		return Result{Err: fmt.Errorf("%w: term %d is lower than the previous term %d", ErrDiverged, e.Term, m.term)}
	}
	var cs []Command
	var hashes []uint64
	var version byte
	if e.Command {
		var err error
		version, cs, hashes, err = decodeCommands(e.Data, m.commands, m.hashes, &m.bodies)
		defer m.forgetCommands(cs, hashes)
		if err != nil {
			return Result{Err: fmt.Errorf("%w: index %d: %w", ErrDiverged, e.Index, err)}
		}
	}

	m.events = nil
	m.changes = resetSlice(m.changes)
	m.waited = resetSlice(m.waited)
	m.held = resetSlice(m.held)
	m.deadlocks = nil
	m.missed = nil
	m.lastTimeline = nil
	m.lastTimelineKey = ""
	m.audience = e.Audience
	m.entryWork = entryWork{}
	m.index = e.Index
	m.version = max(m.version, version)
	m.now = max(m.now, e.Time)
	if e.Wall != 0 {
		m.wall = e.Wall
	}
	if e.Term != m.term {
		m.term = e.Term
		m.serving = false
	}
	if m.serving {
		m.endDue()
	}
	var replies []Reply
	if len(cs) > 0 {
		replies = make([]Reply, len(cs))
		e.mark()
		for i := range cs {
			replies[i] = m.execute(&cs[i], hashes[i])
			e.mark()
		}
	}
	return Result{Replies: replies, Events: m.events, Changes: orNil(m.changes), Deadlocks: m.deadlocks,
		Waited: orNil(m.waited), Held: orNil(m.held), Missed: m.missed}
}

// scratchKept is the maximum capacity, in elements, of a reused scratch slice. The limit prevents
// one large entry from pinning memory forever.
const scratchKept = 1024

// resetSlice clears and truncates list for reuse, so that its old elements can be garbage
// collected.
func resetSlice[T any](list []T) []T {
	if cap(list) > scratchKept {
		return nil
	}
	clear(list)
	return list[:0]
}

// orNil returns nil for an empty list, so that equal results compare equal regardless of scratch
// state.
func orNil[T any](list []T) []T {
	if len(list) == 0 {
		return nil
	}
	return list
}

// forgetCommands reclaims the slices of an entry's commands.
func (m *Machine) forgetCommands(cs []Command, hashes []uint64) {
	m.commands = resetSlice(cs)
	m.hashes = resetSlice(hashes)
	m.bodies.acquires = resetSlice(m.bodies.acquires)
	m.bodies.releases = resetSlice(m.bodies.releases)
	m.bodies.takes = resetSlice(m.bodies.takes)
}

// execute dispatches one command using the kinds table.
func (m *Machine) execute(c *Command, hash uint64) Reply {
	if k := &kinds[c.Kind]; k.direct != nil && (k.request == nil || c.Session == 0) {
		return k.direct(m, c, hash)
	}
	return m.request(c, hash)
}

// NextDue returns the earliest deadline, in cluster time. It reports false if there is none or
// expiry is suspended.
func (m *Machine) NextDue() (int64, bool) {
	if !m.serving {
		return 0, false
	}
	d, ok := m.due.Min()
	return d.at, ok
}

// ok returns a success reply without a payload.
func (m *Machine) ok() Reply { return Reply{Index: m.index} }

// fail returns an error reply. Before you reword a text, see [Detail].
func (m *Machine) fail(code Code, format string, args ...any) Reply {
	text := format
	if len(args) > 0 {
		text = fmt.Sprintf(format, args...)
	}
	if code == CodeQuota {
		m.totals.quotaRejections++
	}
	return Reply{Code: code, Index: m.index, Detail: &Detail{Text: text}}
}

// after returns t + d for d ≥ 0, saturating at math.MaxInt64.
func after(t, d int64) int64 {
	if t > math.MaxInt64-d {
		return math.MaxInt64
	}
	return t + d
}
