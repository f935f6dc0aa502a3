package client

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/protocol/version"
)

// snapshotLeader serves its content as a snapshot, two bytes at a time.
type snapshotLeader struct {
	content   string
	rejection *coorddv1.Error // the response to a stated format, if any
	id        string          // of the snapshot being downloaded
}

func (l *snapshotLeader) serve(req *coorddv1.SnapshotSaveRequest) (*coorddv1.SnapshotSaveReply, *coorddv1.Error) {
	switch {
	case req.Format != 0 && l.rejection != nil:
		return nil, l.rejection
	case req.Offset == 0:
		l.id = req.Snapshot
	case req.Snapshot != l.id:
		return nil, coorddv1.NewError(coorddv1.CodeNotFound, "snapshot not found")
	}
	data := []byte(l.content[req.Offset:][:2])
	return &coorddv1.SnapshotSaveReply{Size: uint64(len(l.content)), Offset: req.Offset, Data: data}, nil
}

func TestSaveSnapshotStatesFormatUnlessLeaderRejectsIt(t *testing.T) {
	const own = version.CurrentSnapshot
	rejection := func() *coorddv1.Error {
		return coorddv1.NewError(coorddv1.CodeBadRequest, "unknown field number 5 in SnapshotSaveRequest")
	}
	current := snapshotLeader{content: "5555"}
	release3 := snapshotLeader{content: "3333", rejection: rejection()}
	release4 := snapshotLeader{content: "4444", rejection: verb.WithReason(rejection(), verb.ReasonUnknownField)}
	failing := snapshotLeader{rejection: coorddv1.NewError(coorddv1.CodeBadRequest, "invalid snapshot ID")}
	for name, test := range map[string]struct {
		leaders []snapshotLeader // the leader changes after each chunk, until the last one leads
		formats []uint32
		want    string
	}{
		"current leader":       {[]snapshotLeader{current}, []uint32{own, own}, "5555"},
		"leader of 0.3.0":      {[]snapshotLeader{release3}, []uint32{own, 0, 0}, "3333"},
		"leader of 0.4.0":      {[]snapshotLeader{release4}, []uint32{own, 0, 0}, "4444"},
		"change to old leader": {[]snapshotLeader{current, release4}, []uint32{own, own, 0, own, 0, 0}, "4444"},
		"change to new leader": {[]snapshotLeader{release4, current}, []uint32{own, 0, 0, own, own}, "5555"},
		"other rejection":      {[]snapshotLeader{failing}, []uint32{own}, ""},
	} {
		run := func(t *testing.T) {
			srv := startNATS(t, &server.Options{})
			nc := dialNATS(t, srv)
			var mu sync.Mutex
			var formats []uint32
			leaders := test.leaders
			_, err := nc.Subscribe("coord.admin.v1.snapshot.save", func(m *nats.Msg) {
				mu.Lock()
				defer mu.Unlock()
				req := new(coorddv1.SnapshotSaveRequest)
				if err := proto.Unmarshal(m.Data, req); err != nil {
					t.Errorf("Unmarshal of the request returned %v, want nil", err)
				}
				formats = append(formats, req.Format)
				response := new(nats.Msg)
				chunk, rejected := leaders[0].serve(req)
				var reply proto.Message = chunk
				if rejected != nil {
					reply = &coorddv1.ErrorReply{Error: rejected}
					response.Header = nats.Header{coorddv1.ErrorCodeHeader: {rejected.Code}}
				} else if len(leaders) > 1 {
					leaders = leaders[1:]
				}
				response.Data, _ = proto.Marshal(reply) // these messages are valid
				_ = m.RespondMsg(response)              // the download fails without the response
			})
			check(t, err)
			_, err = nc.Subscribe("coord.admin.v1.member.list", func(m *nats.Msg) { _ = m.Respond(nil) })
			check(t, err)
			check(t, nc.Flush())
			file, err := os.Create(filepath.Join(t.TempDir(), "backup"))
			check(t, err)
			defer file.Close()

			_, saveErr := connectTo(t, srv).Operator().SaveSnapshot(t.Context(), file, nil)
			got, err := os.ReadFile(file.Name())
			check(t, err)
			if string(got) != test.want || (saveErr != nil) != (test.want == "") {
				t.Errorf("SaveSnapshot wrote %q and returned %v, want %q", got, saveErr, test.want)
			}
			mu.Lock()
			defer mu.Unlock()
			if diff := cmp.Diff(test.formats, formats); diff != "" {
				t.Errorf("SaveSnapshot stated other formats (-want +got):\n%s", diff)
			}
		}
		t.Run(name, func(t *testing.T) { bubble(t, run) })
	}
}
