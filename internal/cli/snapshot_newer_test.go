package cli

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/rogpeppe/go-internal/testscript"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

// newerSnapshot returns a snapshot file whose state has format 300.
func newerSnapshot(t *testing.T) []byte {
	t.Helper()
	var state bytes.Buffer
	check(t, machine.NewReplica().Live().Save(&state))
	binary.BigEndian.PutUint16(state.Bytes()[len("coordSM\n"):], 300)
	member := raft.Member{ID: 1, Name: "n1", Address: "n1:8410", Incarnation: raft.Incarnation{1}}
	path := filepath.Join(t.TempDir(), "newer")
	w, err := snapstore.CreateFile(path, raft.SnapshotMeta{
		Index: 42, Term: 1, Hash: [16]byte{1}, ConfigIndex: 1,
		Config: raft.Configuration{ClusterID: raft.ClusterID{1}, Members: []raft.Member{member}},
	})
	check(t, err)
	_, err = state.WriteTo(w)
	check(t, err)
	_, err = w.Commit()
	check(t, err)
	data, err := os.ReadFile(path)
	check(t, err)
	return data
}

// serveSnapshot starts a leader that only serves a snapshot, and counts the confirmed backups.
func serveSnapshot(t *testing.T, file []byte) (url string, confirmed *atomic.Int32) {
	t.Helper()
	srv, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, NoSigs: true, NoLog: true})
	check(t, err)
	srv.Start()
	t.Cleanup(srv.Shutdown)
	if !srv.ReadyForConnections(testenv.Timeout) {
		t.Fatal("ReadyForConnections returned false, want true")
	}
	leader, err := nats.Connect(srv.ClientURL(), nats.Timeout(testenv.Timeout))
	check(t, err)
	t.Cleanup(leader.Close)
	chunk, err := proto.Marshal(&coorddv1.SnapshotSaveReply{Size: uint64(len(file)), Data: file})
	check(t, err)
	confirmed = new(atomic.Int32)
	_, err = leader.Subscribe("coord.admin.v1.snapshot.save", func(m *nats.Msg) {
		if request := new(coorddv1.SnapshotSaveRequest); proto.Unmarshal(m.Data, request) == nil && request.Stored {
			confirmed.Add(1)
		}
		_ = m.Respond(chunk) // the command fails without the response
	})
	check(t, err)
	_, err = leader.Subscribe("coord.admin.v1.member.list", func(m *nats.Msg) { _ = m.Respond(nil) })
	check(t, err)
	check(t, leader.FlushTimeout(testenv.Timeout))
	return srv.ClientURL(), confirmed
}

const newerFormatScript = `
exec coordd snapshot save b.snap
stderr -count=1 warning
stderr 'format 300 is newer than this release; upgrade coordd'
stdout '^index +42$'
stdout '^newer format +300$'
stdout '^locks +unknown$'
stdout '^member +n1 voter n1:8410$'
! stdout ' 0$'

exec coordd snapshot save b.snap -o json
stderr -count=1 warning
stdout '"index":"42".*"newer_format":300'
! stdout locks

exec sh -c 'coordd snapshot save - >streamed'
stderr -count=1 warning
cmp streamed b.snap

mkdir d
exec coordd snapshot cp b.snap d/coordd-20200101T000000.000Z.snap
stderr -count=1 warning
exec sh -c 'coordd snapshot cp - d/coordd-20210101T000000.000Z.snap <b.snap'
exec sh -c 'coordd snapshot cp b.snap - >copy'
cmp copy b.snap
exec coordd snapshot save d --keep 2
stderr -count=1 warning
! exists d/coordd-20200101T000000.000Z.snap
exec coordd snapshot ls d
stdout -count=2 ' - +42 +- .* newer$'
! stderr .

exits 1 coordd snapshot ls b.snap
stderr 'unsupported version 300 .*use the release of coordd that wrote the snapshot'
exits 1 coordd snapshot inspect b.snap
stderr 'unsupported version 300 .*use the release of coordd that wrote the snapshot'
exits 1 coordd snapshot restore b.snap --name n1 --data-dir new --domain 40001
stderr 'unsupported version 300 .*use the release of coordd that wrote the snapshot'
! exists new
`

func TestSnapshotCommandsKeepNewerFormat(t *testing.T) {
	t.Parallel()
	url, confirmed := serveSnapshot(t, newerSnapshot(t))
	dir := t.TempDir()
	script := "env COORDD_NATS_URL=" + url + newerFormatScript
	check(t, os.WriteFile(filepath.Join(dir, "newer.txtar"), []byte(script), 0o600))
	t.Cleanup(func() { // the script is a parallel subtest
		if got := confirmed.Load(); got < 3 {
			t.Errorf("snapshot save confirmed %d backups, want the 3 that it stored in files", got)
		}
	})
	testscript.Run(t, scriptParams(t, dir))
}
