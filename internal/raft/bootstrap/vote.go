package bootstrap

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/coordd/coordd/pkg/raft"
)

// Vote returns the vote in term 0 that an explicit bootstrap stores in a new log. Term 0 has no
// election, but any stored vote shows the core that the directory was not wiped. The value is a
// hash of the voters, so that a node can reject another member list. The value is stored, and must
// not change. Its two highest bits are 01; other values in term 0 are reserved.
func Vote(members []raft.Member) raft.MemberID {
	voters := raft.Configuration{Members: members}.Voters()
	slices.Sort(voters)
	var ids []byte
	for _, id := range voters {
		ids = binary.BigEndian.AppendUint64(ids, uint64(id))
	}
	sum := sha256.Sum256(ids)
	return raft.MemberID(binary.BigEndian.Uint64(sum[:])>>2 | 1<<62)
}
