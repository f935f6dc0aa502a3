package cli

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/rogpeppe/go-internal/testscript"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv"
)

const unknownCloseScript = `
chmod 600 secret
exits 1 coordd session close 7 --secret-file secret
stderr OUTCOME_UNKNOWN

-- secret --
c2l4dGVlbiBieXRlcyBsb25n
`

func TestSessionCloseKeepsUnknownOutcomeIfItsCheckFails(t *testing.T) {
	t.Parallel()
	leader := connectToFakeNodes(t)
	var requests atomic.Int32
	_, err := leader.Subscribe(verb.SessionClose.Subject("default", ""), func(m *nats.Msg) {
		code := coorddv1.CodeInternal
		if requests.Add(1) == 1 {
			code = coorddv1.CodeOutcomeUnknown
		}
		body, err := proto.Marshal(&coorddv1.ErrorReply{Error: coorddv1.NewError(code, "failed")})
		if err == nil {
			err = m.RespondMsg(&nats.Msg{Data: body, Header: nats.Header{coorddv1.ErrorCodeHeader: {"500"}}})
		}
		if err != nil {
			t.Errorf("responding to session.close returned %v, want nil", err)
		}
	})
	check(t, err)
	check(t, leader.FlushTimeout(testenv.Timeout))
	dir := t.TempDir()
	script := "env COORDD_NATS_URL=" + leader.ConnectedUrl() + unknownCloseScript
	check(t, os.WriteFile(filepath.Join(dir, "close.txtar"), []byte(script), 0o600))
	testscript.Run(t, scriptParams(t, dir))
}
