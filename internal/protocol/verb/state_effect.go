package verb

import (
	"time"

	"google.golang.org/protobuf/proto"

	pb "github.com/coordd/coordd/api/coordd/v1"
)

// StateEffect is what a verb does to the state that a namespace's quota limits. A full quota rejects
// only the verbs that add state.
type StateEffect uint8

// The effects on a namespace's state.
const (
	Adds StateEffect = iota + 1
	Keeps
	Frees
)

// CleansUp reports whether a request frees or keeps state. If a quota rejects the session for such a
// request, the sender opens a cleanup session instead.
func (v *Spec) CleansUp(request proto.Message) bool {
	if set, ok := request.(*pb.LatchSetRequest); ok {
		return set.GetCount() == 0 // deletes the latch
	}
	return v.Effect == Keeps || v.Effect == Frees
}

// CleanupTTL is the TTL of a cleanup session that its owner closes after one command.
const CleanupTTL = 30 * time.Second

// CleanupMetadata returns the metadata of a cleanup session, which opens in a full namespace but
// cannot add state. Until an upgrade is finished, the cluster treats it as an ordinary session.
func CleanupMetadata() map[string]string { return map[string]string{"coordd.cleanup": "true"} }
