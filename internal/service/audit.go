package service

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/audit"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
)

// UserSubjects selects how the leader treats requests under verb.UserPrefix.
type UserSubjects uint8

const (
	// UserSubjectsRejected is for unknown NATS permissions. Rules that only deny the operator
	// subjects would otherwise let every user send operator requests.
	UserSubjectsRejected UserSubjects = iota
	// UserSubjectsUnverified is for a server without users, where a sender can claim any name.
	UserSubjectsUnverified
	// UserSubjectsVerified requires that NATS grants the subjects only to admins, each under its name.
	UserSubjectsVerified
)

// sender is the user that sent a request.
type sender struct {
	user     string
	verified bool
}

// auditState belongs to a call with at least one audited command.
type auditState struct {
	sender   sender
	requests []*audit.Request // one per audited command; nil before auditRequested
}

// newAuditState returns nil if the service has no audit log.
func (s *Service) newAuditState(msg *nats.Msg) *auditState {
	if s.cfg.Audit == nil {
		return nil
	}
	token, _ := verb.SplitUserSubject(s.trimPrefix(msg.Subject))
	verified := token != "" && s.cfg.UserSubjects == UserSubjectsVerified
	if token == "" {
		token = inboxUser(msg.Reply)
	}
	user, err := subjects.DecodeName(token)
	if err != nil {
		user = token
	}
	return &auditState{sender: sender{user, verified}}
}

// defaultInbox matches an inbox that has a random token in place of a user. The token is a secret.
var defaultInbox = regexp.MustCompile(`^_INBOX\.[0-9A-Za-z]{22}\.[^.]+$`)

// inboxUser returns the user token of a private inbox, or "". The sender can choose any inbox.
func inboxUser(reply string) string {
	rest, isInbox := strings.CutPrefix(reply, "_INBOX.")
	token, _, hasSuffix := strings.Cut(rest, ".")
	if !isInbox || !hasSuffix || defaultInbox.MatchString(reply) {
		return ""
	}
	return token
}

// checkUserSubject reports whether an operator's request may use its subject, and rejects it
// otherwise. The client then falls back to the operator subject. Without a subscription, a wildcard
// subscriber would make the client time out.
func (s *Service) checkUserSubject(v *verb.Spec, msg *nats.Msg) bool {
	token, subject := verb.SplitUserSubject(s.trimPrefix(msg.Subject))
	if token == "" || s.cfg.UserSubjects != UserSubjectsRejected {
		return true
	}
	s.responder.publishError(s.newCall(nil, &message{msg: msg, verb: v}), handler.Errorf(coorddv1.CodeDenied,
		"user subjects require --nats-verified-users; send the request to %s", s.addPrefix(subject)))
	return false
}

// auditRequested records the audited commands of a call before their execution.
func (s *Service) auditRequested(c *call) {
	a := c.audit
	if a == nil || a.requests != nil {
		return
	}
	class := audit.Tenant
	if c.Verb.ForOperators() {
		class = audit.Admin
	}
	items := c.AuditedItems()
	if items == nil {
		items = []handler.AuditedItem{{Verb: c.Verb, Name: c.Name, Message: c.Message}}
	}
	for _, it := range items {
		fields := audit.Command(it.Verb.Name, c.Namespace, it.Name, it.Message)
		a.requests = append(a.requests, s.cfg.Audit.Begin(class, fields.User(a.sender.user, a.sender.verified)))
	}
}

// auditCompleted records the results of a call's audited commands. code applies to the whole call.
func (s *Service) auditCompleted(c *call, code string) {
	if c.audit == nil {
		return
	}
	s.auditRequested(c) // a rejected call has no record yet
	index := c.Index
	if response, ok := c.Response.(interface{ GetIndex() uint64 }); ok {
		index = response.GetIndex()
	}
	items := c.AuditedItems()
	for i, request := range c.audit.requests {
		result := code
		if items != nil {
			if e, known := c.ItemResult(s.handlerNode(), items[i]); known {
				result = cmp.Or(e.GetCode(), audit.OK)
			}
		}
		request.Complete(result, index)
	}
}

// runAudited calls run, which executes an admin call. A snapshot download consists of many calls,
// and only the first successful one of each sender is recorded.
func (s *Service) runAudited(c *call, run func()) {
	save, isSave := c.Message.(*coorddv1.SnapshotSaveRequest)
	if !isSave || c.audit == nil {
		s.auditRequested(c)
		run()
		return
	}
	unlock := s.saver.lockDownload(download{save.Snapshot, c.audit.sender})
	defer unlock()
	continues := s.saver.continuesDownload(save, c.audit.sender)
	if !continues {
		s.auditRequested(c)
	}
	run()
	// A new snapshot with the same ID may have replaced the recorded one since the check.
	first := !save.Stored && c.Response != nil && s.saver.addReader(save.Snapshot, c.audit.sender)
	if continues && !first {
		c.audit = nil
	}
}

// download identifies the requests of one sender for one snapshot.
type download struct {
	snapshot string
	sender   sender
}

// lockDownload serializes the requests of a download. A client retries while the leader creates a
// large snapshot, and those retries must not count as first requests.
func (v *snapshotSaver) lockDownload(d download) (unlock func()) {
	done := make(chan struct{})
	for {
		earlier, locked := v.downloads.LoadOrStore(d, done)
		if !locked {
			break
		}
		<-earlier.(chan struct{}) // bounded by saveTimeout
	}
	return func() {
		v.downloads.Delete(d)
		close(done)
	}
}

// maxSnapshotReaders bounds savedSnapshot.readers. Each request of a further sender is recorded.
const maxSnapshotReaders = 256

// continuesDownload reports whether a request belongs to a recorded download. The confirmation of a
// stored backup ends the download.
func (v *snapshotSaver) continuesDownload(m *coorddv1.SnapshotSaveRequest, from sender) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.saved == nil || !v.saved.readers[from] {
		return false
	}
	if m.Stored {
		delete(v.saved.readers, from)
		return true
	}
	return v.saved.serves(m)
}

// addReader notes that a sender received a chunk, and reports whether the chunk was the first.
func (v *snapshotSaver) addReader(id string, from sender) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.saved.id != id {
		return true
	}
	first := !v.saved.readers[from]
	if len(v.saved.readers) < maxSnapshotReaders {
		v.saved.readers[from] = true
	}
	return first
}
