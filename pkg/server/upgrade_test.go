package server

import (
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

func TestClientFinishesUpgrade(t *testing.T) {
	t.Parallel()
	cfg := single(t)
	cfg.Settings["nats-users"] = nodetest.UsersFile(t, "users:\n  - {user: app, password: secret, namespaces: [default]}\n")
	testenv.CopyOldData(t, cfg.DataDir)
	op := connect(t, startReady(t, cfg)).Operator()

	for _, want := range []string{testenv.OldRelease, ""} {
		status, err := op.Node(bounded(t), cfg.Name)
		testenv.Must(t, err)
		if got := status.GetUpgrade(); got.GetRollbackRelease() != want || got.GetFinished() != (want == "") {
			t.Errorf("Node returned the upgrade {%v}, want the rollback release %q", got, want)
		}
		var reply coorddv1.UpgradeFinishReply
		testenv.Must(t, op.Do(bounded(t), "upgrade.finish", "", &coorddv1.UpgradeFinishRequest{}, &reply))
		if got := reply.GetPreviousRelease(); got != want {
			t.Errorf("upgrade.finish returned the previous release %q, want %q", got, want)
		}
	}
}
