package browser

import (
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

func TestUnfinishedUpgradeIsNoWarning(t *testing.T) {
	n := testenv.NewNode(t, "n1")
	testenv.CopyOldData(t, n.DataDir)
	n.Start(t, testenv.Binary(t))

	b := open(t, "http://"+n.HTTP+"/")
	b.shows(".health.unknown h1", "Health unknown: jobs") // the old formats record no attempts
	b.shows(".health.unknown .upgrade", "can return to release "+testenv.OldRelease)
	b.shows(".health.unknown .upgrade code", "coordd upgrade finish")

	c, err := client.Connect(t.Context(), n.NATSURL(), client.WithTimeout(testenv.Timeout))
	testenv.Must(t, err)
	defer c.Close()
	request := new(coorddv1.UpgradeFinishRequest)
	testenv.Must(t, c.Operator().Do(t.Context(), "upgrade.finish", "", request, new(coorddv1.UpgradeFinishReply)))
	b.holds(`!!document.querySelector('.health:not(.degraded, .down) .disclosure') && !document.querySelector('.health .upgrade')`)
}
