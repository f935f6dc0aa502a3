package machine

import "crypto/subtle"

// ProvesSession reports whether a live session of a namespace has the given ID and secret. future
// is true if this state has not issued the ID yet, so that a later state may have the session.
func (v *View) ProvesSession(ns string, id uint64, secret SecretHash) (live, future bool) {
	s, ok := v.s.sessions.Get(id)
	if !ok {
		return false, id > v.s.lastSession
	}
	return subtle.ConstantTimeCompare(s.secret[:], secret[:]) == 1 && s.namespace == ns, false
}
