package explorer

import (
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

const heartbeatPeriod = 60 * time.Millisecond

// host is a machine that runs one core.
type host struct {
	id        raft.MemberID
	now       time.Duration
	clockRate float64
	side      int // of the partition
	disk      *disk
	diskStuck bool
	process
}

// process is the state that a restart discards.
type process struct {
	core    *raft.Core
	cfg     raft.Config
	state   raft.SoftState // of the last output
	log     log            // including the writes in flight
	writes  []write
	fetches []raft.FetchRequest
	// reads maps each pending read to the cluster's commit index at its start.
	reads       map[uint64]uint64
	servedReads int
	votedTerm   uint64 // of the last vote that the member granted

	installed uint64 // index of the last snapshot from a leader
	applying  uint64
	applied   uint64
}

// start starts or restarts a host, with new timeouts.
func (w *world) start(h *host) {
	restored := h.disk.restored(pick[uint64](w, 1, 1000))
	// Either storage or a peer's handshake reports lost entries.
	witnessed := h.disk.lost != nil && w.oneIn(2)
	if witnessed {
		restored.Recovering = nil
	}
	cfg := w.drawConfig(h)
	core, err := raft.New(cfg, restored, h.now)
	if err != nil {
		failf("New failed on n%d: %v", h.id, err)
	}
	if witnessed {
		core.Witnessed(*h.disk.lost, h.now)
	}
	h.process = process{core: core, cfg: cfg, log: h.disk.log.upTo(restored.Last), reads: map[uint64]uint64{}}
	if restored.Snapshot != nil {
		h.applying = restored.Snapshot.Index
		h.applied = restored.Snapshot.Index
	}
	if h.disk.hard.Vote != 0 {
		h.votedTerm = h.disk.hard.Term
	}
	w.count(h, "start")
	w.output(h)
}

func (w *world) drawConfig(h *host) raft.Config {
	timeout := pick[time.Duration](w, 150, 150, 150, 400) * time.Millisecond
	cfg := raft.Config{
		ID: h.id, Incarnation: h.disk.incarnation, NewClusterID: raft.ClusterID{byte(h.id)}, Rand: w.rand.Uint64N,
		ElectionTimeoutMin: timeout, ElectionTimeoutMax: 2 * timeout, CheckQuorum: w.checkQuorum,
		HeartbeatThreshold: float64(heartbeatPeriod) / float64(timeout), MaxMessageBytes: maxMessageBytes,
	}
	if int(h.id) <= len(w.founders) {
		cfg.Members = w.founders
	}
	if w.smallLimits {
		cfg.MaxInflightBytes = smallLimit
		cfg.MaxUncommittedBytes = smallLimit
		cfg.MaxApplyBytes = smallLimit
		cfg.MaxTailBytes = pick(w, smallLimit, 0)
	}
	return cfg
}

// output validates a core's output, and queues its work. Every input must be followed by a call.
func (w *world) output(h *host) {
	out := h.core.Output()
	now := instant{local: h.now, global: w.now}
	before := h.state
	confBefore := h.conf()
	h.state = out.State
	if b := out.Append; b != nil {
		w.appendToLog(h, b)
		h.writes = append(h.writes, write{AppendBatch: b, log: h.log, started: now})
		w.checkVotes(h, b.ThenSend)
	}
	if out.Changed {
		w.tracef("%v", h)
	}
	h.fetches = append(h.fetches, out.Fetch...)
	w.checkVotes(h, out.Send)
	w.checkRole(h, before)
	w.checkCommit(h, confBefore)
	w.checkApply(h, &out)
	w.checkReads(h, out.Reads)
	w.checkBurst(h, out.Send)
	w.send(h, out.Send, now)
	w.checkLease(h)
	turningPoint := h.leads() && (before.Role != raft.Leader || confBefore != h.conf())
	if turningPoint && w.volatile && w.oneIn(2) {
		w.partition(h)
	}
}

func (h *host) leads() bool { return h.state.Role == raft.Leader }

// conf returns the last configuration in the host's log.
func (h *host) conf() *raft.Configuration { return h.log.last().conf }

// recorded reports whether the host's log lists its data directory.
func (h *host) recorded() bool {
	for e := h.log.last(); e.confIndex > 0; e = h.log[e.confIndex-1] {
		if m, _ := e.conf.Member(h.id); m.Incarnation == h.disk.incarnation {
			return true
		}
	}
	return false
}

func (w *world) apply(h *host) {
	if h.applied < h.applying {
		h.applied = h.applying
		h.core.ApplyDone(h.applied)
		w.output(h)
	}
}

func (w *world) fetch(h *host) {
	if len(h.fetches) > 0 {
		request := h.fetches[0]
		h.fetches = h.fetches[1:]
		h.core.Fetched(request.To, request.Lo, h.disk.read(request), h.now)
		w.count(h, "fetch")
		w.output(h)
	}
}
