package handler

import (
	"strconv"

	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func init() {
	bindCommand(verb.SessionOpen, machine.KindSessionOpen, buildOpen, replyOpen)
	bindCommand(verb.SessionKeepalive, machine.KindSessionKeepalive, noBody[*coorddv1.SessionKeepaliveRequest],
		replySession)
	bindCommand(verb.SessionResume, machine.KindSessionResume, buildResume, replySession)
	bindCommand(verb.SessionClose, machine.KindSessionClose, buildClose, replyClose)
	bindScan(verb.SessionList, readSessions)
	bindScan(verb.SessionGet, readSession)
}

func buildOpen(op operation, m *coorddv1.SessionOpenRequest) (machine.Body, *coorddv1.Error) {
	ttl, bad := sessionTTL(op.node, m)
	switch {
	case bad != nil:
		return nil, bad
	case len(m.Nonce) > 0 && len(m.Secret) == 0:
		return nil, BadRequest("nonce requires a client-supplied secret")
	}
	body := &machine.Open{TTL: ttl, Owner: m.Owner, Metadata: m.Metadata, Nonce: m.Nonce}
	if bad := body.Check(); bad != "" {
		return nil, badRequestIf(bad)
	}
	if bad := checkText("owner", m.Owner, machine.MaxOwnerBytes); bad != nil {
		return nil, bad
	}
	return body, CheckMetadata(m.Metadata)
}

// sessionTTL returns a new session's TTL, and validates the client-supplied secret, if any.
func sessionTTL(n Node, m interface {
	GetTtl() *durationpb.Duration
	GetSecret() []byte
}) (int64, *coorddv1.Error) {
	if size := len(m.GetSecret()); size > 0 && size < minSecretBytes || size > maxSecretBytes {
		return 0, BadRequest("invalid secret length %d: must be between %d and %d bytes",
			size, minSecretBytes, maxSecretBytes)
	}
	ttl, bad := Duration("ttl", m.GetTtl(), n.Settings().DefaultTTL)
	return int64(ttl), bad
}

func buildResume(_ operation, m *coorddv1.SessionResumeRequest) (machine.Body, *coorddv1.Error) {
	return &machine.Resume{Nonce: m.Nonce}, badRequestIf(machine.CheckNonce(m.Nonce))
}

func buildClose(_ operation, m *coorddv1.SessionCloseRequest) (machine.Body, *coorddv1.Error) {
	if len(m.ForgetNonce) == 0 {
		return nil, nil
	}
	return &machine.Close{ForgetNonce: m.ForgetNonce}, badRequestIf(machine.CheckNonce(m.ForgetNonce))
}

// safeFor returns how long a client may rely on its session, measured from when it sent the
// request.
func safeFor(n Node, r *machine.SessionReply) *durationpb.Duration {
	return durationOf(safeNanos(n, r))
}

func safeNanos(n Node, r *machine.SessionReply) int64 {
	s := n.Settings()
	left := float64(r.Deadline-r.Now)*(1-s.ClockDrift) - float64(s.ClockGuard)
	return max(0, int64(left))
}

func replyOpen(op operation, r *machine.Reply) *coorddv1.SessionOpenReply {
	x := r.Session
	return &coorddv1.SessionOpenReply{
		Index:    r.Index,
		Session:  x.ID,
		Secret:   op.secret,
		Ttl:      durationOf(x.TTL),
		Now:      x.Now,
		Deadline: x.Deadline,
		SafeFor:  safeFor(op.node, x),
		Cluster:  op.node.ClusterID(),
		Domain:   uint32(x.Domain),
	}
}

// holdBytes is an upper bound on the JSON size of a held lock or pending request, excluding its
// name.
const holdBytes = 160

func replySession(op operation, r *machine.Reply) *coorddv1.SessionReply {
	x := r.Session
	m := &coorddv1.SessionReply{
		Index:      r.Index,
		Ttl:        durationOf(x.TTL),
		Now:        x.Now,
		Deadline:   x.Deadline,
		SafeFor:    safeFor(op.node, x),
		Generation: x.Generation,
		EventSeq:   x.EventSeq,
		HighestSeq: x.HighestSeq,
		Domain:     uint32(x.Domain),
	}
	if op.renewOffset > 0 {
		m.RenewOffset = durationpb.New(op.renewOffset)
	}
	if x.Unlisted {
		m.Incomplete = true
		m.Unchanged = new(true)
		return m
	}
	m.Incomplete = x.Repeated
	bytesLeft := op.node.MaxResponseBytes() - 1024
	for i := range x.Holds {
		h := &x.Holds[i]
		bytesLeft -= escapedBytes(h.Name) + holdBytes
		if bytesLeft < 0 {
			m.Incomplete = true
			return m
		}
		m.Holds = append(m.Holds, &coorddv1.Hold{
			Name:   h.Name,
			Fence:  h.Fence,
			Mode:   coorddv1.Mode(h.Mode),
			Count:  h.Count,
			Ticket: h.Ticket,
			Until:  h.Until,
		})
	}
	for i := range x.Waits {
		w := &x.Waits[i]
		bytesLeft -= escapedBytes(w.Name) + holdBytes
		for _, name := range w.Names {
			bytesLeft -= escapedBytes(name) + 3
		}
		if bytesLeft < 0 {
			m.Incomplete = true
			return m
		}
		m.Waits = append(m.Waits, &coorddv1.Wait{
			Name:     w.Name,
			Seq:      w.Seq,
			State:    coorddv1.Wait_State(w.State),
			Position: w.Position,
			Names:    w.Names,
		})
	}
	return m
}

func replyClose(_ operation, r *machine.Reply) *coorddv1.SessionCloseReply {
	return &coorddv1.SessionCloseReply{Index: r.Index, Released: r.Closed}
}

// readSessions lists sessions by ID. The response contains no credentials: secrets are never
// stored, and their hashes are never returned.
func readSessions(
	op operation, v machine.Reader, r *coorddv1.SessionListRequest,
) (*coorddv1.SessionListReply, *coorddv1.Error) {
	p, search, bad := op.searchPage(r.Owner, r.Contains, r.PageSize, r.PageToken)
	if bad != nil {
		return nil, bad
	}
	after := uint64(0)
	if p.after != "" {
		id, err := strconv.ParseUint(p.after, 10, 64)
		if err != nil {
			return nil, BadRequest("invalid page_token: not issued by this listing")
		}
		after = id
	}
	found := v.SearchSessions(op.ns, p.prefix, search, after, p.size+1)
	m := &coorddv1.SessionListReply{Index: v.Index()}
	m.Sessions, m.NextPageToken = paginate(&p, found, op.sessionInfo, func(x *machine.SessionInfo) string {
		return strconv.FormatUint(x.ID, 10)
	})
	return m, nil
}

func (op *operation) sessionInfo(x *machine.SessionInfo) *coorddv1.SessionInfo {
	return &coorddv1.SessionInfo{
		Session:    x.ID,
		Owner:      x.Owner,
		Ttl:        durationOf(x.TTL),
		ExpiresIn:  durationOf(max(0, x.Deadline-op.now)),
		Generation: x.Generation,
		Holds:      x.Holds,
		Waits:      x.Waits,
		Metadata:   x.Metadata,
	}
}

// readSession returns a session and one page of its locks. The error is the same for a session that
// has ended, never existed or belongs to another namespace: session IDs are cluster-wide.
func readSession(
	op operation, v machine.Reader, r *coorddv1.SessionGetRequest,
) (*coorddv1.SessionGetReply, *coorddv1.Error) {
	if r.Session == 0 {
		return nil, BadRequest("session is required")
	}
	p, bad := op.page(strconv.FormatUint(r.Session, 10), r.PageSize, r.PageToken)
	if bad != nil {
		return nil, bad
	}
	s, ok := v.Session(op.ns, r.Session)
	if !ok {
		return nil, Errorf(coorddv1.CodeNotFound, "session %d not found in namespace %s", r.Session, op.ns)
	}
	m := &coorddv1.SessionGetReply{Index: v.Index(), Now: op.now, Session: op.sessionInfo(&s)}
	p.fits(m.Session, true)
	m.Locks, m.NextPageToken = paginate(&p, v.SessionLocks(s.ID, p.after, p.size+1),
		func(x *machine.SessionLock) *coorddv1.SessionLock {
			l := &coorddv1.SessionLock{
				Name:  x.Name,
				State: coorddv1.SessionLock_HELD,
				Mode:  coorddv1.Mode(x.Mode),
				Fence: x.Fence,
				Since: x.Since,
			}
			if x.Fence == 0 {
				l.State = coorddv1.SessionLock_WAITING
			}
			return l
		}, func(x *machine.SessionLock) string { return x.Place })
	return m, nil
}

// EventMessage converts an event. The state at index, or any later one, reflects the event.
func EventMessage(e *machine.Event, index uint64) *coorddv1.Event {
	return &coorddv1.Event{EventSeq: e.Seq, Kind: coorddv1.Event_Kind(e.Kind), Name: e.Name, Ticket: e.Ticket,
		Generation: e.Generation, Fence: e.Fence, Until: e.Until, Reason: e.Reason, At: e.At, Index: index}
}
