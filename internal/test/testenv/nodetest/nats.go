package nodetest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// StartExternalNATS starts a standalone NATS server and stops it when the test ends.
func StartExternalNATS(t *testing.T, addr string, opts server.Options) *server.Server {
	t.Helper()
	opts.Host, opts.NoSigs, opts.NoLog = "127.0.0.1", true, true
	if _, err := fmt.Sscanf(addr, "127.0.0.1:%d", &opts.Port); err != nil {
		t.Fatal(err)
	}
	s, err := server.NewServer(&opts)
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	if !s.ReadyForConnections(testenv.Timeout) {
		t.Fatal("the outside server does not start")
	}
	return s
}

// ExternalConfig returns the settings of a single node that uses the external NATS at url.
func ExternalConfig(t *testing.T, name, url, prefix string) config.Config {
	t.Helper()
	cfg := SingleConfig(t, name)
	cfg.Cluster, cfg.NATSListen, cfg.NATSExternal, cfg.SubjectPrefix = name, "", url, prefix
	return cfg
}

// TryLock acquires the lock "one" through a new client.
func TryLock(t *testing.T, url string, opts ...client.Option) (*client.Lock, error) {
	t.Helper()
	c, err := client.Connect(t.Context(), url, append(opts, client.WithTimeout(RequestTimeout), client.WithTTL(time.Hour))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c.TryLock(t.Context(), "one")
}

// Request sends a JSON request over NATS, and retries until a leader has processed it.
func Request(t *testing.T, nc *nats.Conn, subject, body string) (msg *nats.Msg) {
	t.Helper()
	testenv.Must(t, testenv.Poll("a response to "+subject, func() (err error) {
		if msg, err = nc.Request(subject, []byte(body), RequestTimeout); errors.Is(err, nats.ErrNoResponders) || errors.Is(err, nats.ErrTimeout) {
			return err
		}
		testenv.Must(t, err)
		var reply struct{ Error struct{ Code string } }
		testenv.Must(t, json.Unmarshal(msg.Data, &reply))
		switch reply.Error.Code {
		case coorddv1.CodeNotLeader, coorddv1.CodeBusy, coorddv1.CodeTimeout, coorddv1.CodeOutcomeUnknown:
			return errors.New(string(msg.Data))
		}
		return nil
	}))
	return msg
}

// Call sends a JSON request through the node's NATS server and returns the response.
func Call(t *testing.T, d *Node, subject, body string) string {
	t.Helper()
	nc := connect(t, d)
	defer nc.Close()
	return string(Request(t, nc, subject, body).Data)
}

// connect connects to the node's NATS server.
func connect(t *testing.T, d *Node) *nats.Conn {
	t.Helper()
	nc, err := nats.Connect("nats://"+d.Config().NATSListen, nats.Timeout(RequestTimeout))
	testenv.Must(t, err)
	return nc
}

// Status returns the status of the named node.
func Status(t *testing.T, url, name string) *coorddv1.NodeStatus {
	t.Helper()
	nc, err := nats.Connect(url, nats.Timeout(RequestTimeout))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	msg, err := nc.Request("coord.node.v1."+name+".status", nil, RequestTimeout)
	if err != nil {
		t.Fatal(err)
	}
	st := &coorddv1.NodeStatus{}
	if err := proto.Unmarshal(msg.Data, st); err != nil {
		t.Fatal(err)
	}
	return st
}

// Admin sends an operator request to the leader through r and returns the decoded response.
func Admin(r *Node, verb, body string) (answer map[string]any) {
	r.T.Helper()
	testenv.Must(r.T, json.Unmarshal([]byte(Call(r.T, r, "coord.admin.v1."+verb, body)), &answer))
	return answer
}

// UsersFile writes a file for --nats-users with mode 0600 and returns its path.
func UsersFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "users.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
