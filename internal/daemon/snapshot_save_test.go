package daemon_test

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

func TestSnapshotHasNativeFormatOnlyIfCallerStatesOne(t *testing.T) {
	t.Parallel()
	n := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	n.WaitReady()
	n.Do("POST /upgrade/finish").Want(t, "finishing the upgrade", http.StatusOK, "")
	n.Do("POST /locks/x?ttl=1h").Want(t, "acquiring a lock", http.StatusOK, "")
	overNATS := func(request string) string {
		encoded, _ := nodetest.Admin(n, "snapshot.save", request)["data"].(string)
		data, err := base64.StdEncoding.DecodeString(encoded)
		testenv.Must(t, err)
		return string(data)
	}
	overHTTP := func(query string) string {
		_, body := n.Get("/api/v1/snapshot" + query)
		return body
	}
	withClient := func() string {
		c, err := client.Connect(t.Context(), "nats://"+n.Config().NATSListen, client.WithTimeout(testenv.Timeout))
		testenv.Must(t, err)
		defer c.Close()
		file, err := os.Create(filepath.Join(t.TempDir(), "backup"))
		testenv.Must(t, err)
		defer file.Close()
		_, err = c.Operator().SaveSnapshot(t.Context(), file, nil)
		testenv.Must(t, err)
		data, err := io.ReadAll(file)
		testenv.Must(t, err)
		return string(data)
	}
	for _, c := range []struct {
		name, file string
		native     bool
	}{
		{"NATS without a format", overNATS(`{"snapshot":"a"}`), false},
		{"NATS with a format", overNATS(fmt.Sprintf(`{"snapshot":"a","format":%d}`, version.CurrentSnapshot)), true},
		{"HTTP without a format", overHTTP(""), false},
		{"HTTP with a format", overHTTP(fmt.Sprint("?format=", version.CurrentSnapshot)), true},
		{"HTTP with the format of 0.5.0", overHTTP("?format=11"), false},
		{"Go client", withClient(), true},
	} {
		summary, err := datadir.InspectStream(strings.NewReader(c.file), c.name)
		if err != nil || summary.Locks != 1 {
			t.Errorf("%s: InspectStream returned %+v, %v, want one lock", c.name, summary, err)
			continue
		}
		meta, state, err := snapstore.OpenStream(strings.NewReader(c.file), c.name)
		testenv.Must(t, err)
		var head [10]byte
		_, err = io.ReadFull(state, head[:])
		testenv.Must(t, err)
		if format := binary.BigEndian.Uint16(head[8:]); (format == machine.SnapshotVersion) != c.native {
			t.Errorf("%s: the snapshot has format %d, want the native format: %t", c.name, format, c.native)
		}
		if limit := meta.Config.Members[0].Version; limit != machine.CommandVersion {
			t.Errorf("%s: the snapshot has the version limit %d, want %d", c.name, limit, machine.CommandVersion)
		}
	}
	n.Do("GET /snapshot?format=latest").Want(t, "an invalid format", http.StatusBadRequest, "BAD_REQUEST")
}
