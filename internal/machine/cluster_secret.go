package machine

// ClusterSecretBytes is the length of the cluster secret.
const ClusterSecretBytes = 32

// SetSecret carries the cluster secret, which the leader generates when the upgrade finishes. The
// HTTP gateway derives the session secrets of logins without a password from it. No reply, event or
// error contains the secret.
type SetSecret struct {
	Secret []byte
}

func (b *SetSecret) fields(f fields, _ byte) fields {
	f.bytes(&b.Secret)
	return f
}

// ClusterSecret is the cluster secret, and the boundary to the requests that preceded it. The
// retries of those *earlier requests* must keep their nonces and session secrets. A ClusterSecret
// is immutable, and a restore keeps it, because a restore also keeps the sessions.
type ClusterSecret struct {
	Value       []byte
	Index       uint64 // of the entry that set the secret
	LastSession uint64 // the last session that an earlier request opened
	// blockedUntil is when the last abandoned or spent nonce of an earlier request expires.
	blockedUntil int64
}

// setSecret sets the cluster secret unless it is already set.
func (m *Machine) setSecret(c *Command, _ uint64) Reply {
	value := c.Body.(*SetSecret).Secret
	if len(value) != ClusterSecretBytes {
		return m.fail(CodeBadRequest, "invalid secret length %d: must be %d bytes", len(value), ClusterSecretBytes)
	}
	if m.secret != nil {
		return m.ok()
	}
	secret := &ClusterSecret{Value: value, Index: m.index, LastSession: m.lastSession}
	if last, ok := m.spent.Max(); ok {
		secret.blockedUntil = last.until
	}
	m.takes.Scan(func(t *takeRecord) bool {
		if t.session == 0 {
			secret.blockedUntil = max(secret.blockedUntil, t.until)
		}
		return true
	})
	m.secret = secret
	return m.ok()
}

// predatesSecret reports whether a lock.take was built without the cluster secret. Such a command
// must not open a session, because its retry may already have used another nonce.
func (s *state) predatesSecret(t *Take) bool {
	return s.secret != nil && t.AfterIndex != 0 && t.AfterIndex < s.secret.Index
}

// Secret returns the cluster secret, or nil until the upgrade is finished.
func (v *View) Secret() *ClusterSecret { return v.s.secret }

// IsEarlierTake reports whether a lock.take with the given nonce preceded the cluster secret, and is
// still remembered. later is the nonce that the same request has with the secret. Any user can
// compute the first nonce, so a record that was created afterwards does not count.
func (v *View) IsEarlierTake(ns string, nonce, later []byte) bool {
	m := v.m
	id := takeID(ns, nonce)
	t, found := m.takes.find(id)
	if found && t.session != 0 {
		return t.session <= m.secret.LastSession
	}
	// A blocked nonce does not show when it was created.
	if !found && !m.spentIDs.contains(id) || m.now >= m.secret.blockedUntil {
		return false
	}
	laterID := takeID(ns, later)
	_, superseded := m.takes.find(laterID)
	return !superseded && !m.spentIDs.contains(laterID)
}

// IsEarlierOpen reports whether a live session that preceded the cluster secret was opened with the
// given nonce and session secret.
func (v *View) IsEarlierOpen(ns string, nonce []byte, secret SecretHash) bool {
	id, found := v.m.nonces[openDigest(&Command{Namespace: ns, Secret: secret, Body: &Open{Nonce: nonce}})]
	return found && id <= v.s.secret.LastSession
}

// HasEarlierRequests reports whether IsEarlierTake or IsEarlierOpen can still return true. Like
// those methods, it requires the live view of a state with a secret.
func (v *View) HasEarlierRequests() bool {
	secret := v.s.secret
	if first, _, ok := v.s.sessions.Min(); ok && first <= secret.LastSession || v.s.now < secret.blockedUntil {
		return true
	}
	found := false
	v.s.takes.Scan(func(t *takeRecord) bool {
		found = t.session != 0 && t.session <= secret.LastSession
		return !found
	})
	return found
}

func (c *ClusterSecret) fields(f *fields) {
	f.bytes(&c.Value)
	f.uint(&c.Index)
	f.uint(&c.LastSession)
	f.int(&c.blockedUntil)
}

func (s *state) secretRecord(r *recorder) {
	if s.secret == nil {
		return
	}
	rec := r.begin(recSecret)
	s.secret.fields(&rec)
	r.end(rec)
}

func (l *loader) putSecret(f *fields) {
	m := l.m
	secret := new(ClusterSecret)
	secret.fields(f)
	switch {
	case f.r.err != nil:
	case m.secret != nil:
		f.r.fail("duplicate cluster secret")
	case len(secret.Value) != ClusterSecretBytes, secret.Index > m.index, secret.LastSession > m.lastSession:
		f.r.fail("invalid cluster secret")
	default:
		m.secret = secret
	}
}
