package machine

import "crypto/sha256"

// HashVersion identifies the function ReplicaHash. Raise it if a state gets another hash than in an
// earlier release, so that members do not compare such hashes.
const HashVersion = 1

// Hash returns a digest of the state; equal states have equal digests. It scans the whole state.
func (v *View) Hash() (sum [32]byte) {
	h := sha256.New()
	v.s.records(func(rec []byte) bool {
		h.Write(rec)
		return true
	})
	h.Sum(sum[:0])
	return sum
}

// ReplicaHash is like Hash, but is equal on all members that have applied the same entries: it omits
// the error texts of cached replies, which depend on the release that applied the entry.
//
// ReplicaHash calls proceed after each record, and fails if proceed returns false.
func (v *View) ReplicaHash(proceed func() bool) (sum [32]byte, ok bool) {
	h := sha256.New()
	r := &recorder{noText: true, f: func(rec []byte) bool {
		h.Write(rec)
		return proceed()
	}}
	v.s.record(r)
	h.Sum(sum[:0])
	return sum, !r.stopped
}

// reply adds a cached reply to a record.
func (r *recorder) reply(rec *fields, st *storedReply) {
	if !r.noText || st.reply.Detail == nil {
		st.fields(rec)
		return
	}
	detail := *st.reply.Detail
	detail.Text = ""
	copied := *st
	copied.reply.Detail = &detail
	copied.fields(rec)
}
