package daemon_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/daemon"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/client"
)

const (
	auditToken  = "operator-token-0123456789"
	auditSecret = "session-secret-0123456789"
)

// alice is an admin with the key audited.
var alice = testenv.User{Name: "alice", Password: "password-of-alice"}

// auditNode is a node in the production profile, behind a trusted proxy on loopback.
type auditNode struct {
	*nodetest.Node
	profile  *testenv.Profile
	settings config.Config
}

// startAuditNode starts a node. If out is not nil, out receives the audit log.
func startAuditNode(t *testing.T, level string, out io.Writer) *auditNode {
	t.Helper()
	p := testenv.Production(t)
	cfg := nodetest.SingleConfig(t, "n1")
	settings, err := p.Settings(testenv.Node{Name: "n1", NATS: cfg.NATSListen, HTTP: cfg.HTTPListen})
	testenv.Must(t, err)
	users, err := os.ReadFile(p.UsersFile)
	testenv.Must(t, err)
	users = fmt.Appendf(users, "  - {user: alice, password: %s, admin: true, audited: true}\n", alice.Password)
	cfg.Cluster = testenv.ClusterName
	cfg.NodeTLSCert = settings["node-tls-cert"]
	cfg.NodeTLSKey = settings["node-tls-key"]
	cfg.NodeTLSCA = p.CA
	cfg.NATSUsers = nodetest.UsersFile(t, string(users))
	cfg.ConsoleOperatorTokenFile = nodetest.UsersFile(t, auditToken)
	cfg.HTTPTrustedProxies = []string{"127.0.0.1"}
	cfg.LogLevel = level
	cfg.LogFormat = "json"
	r := nodetest.StartWith(t, cfg, func(d *daemon.Daemon) {
		if out != nil {
			d.SetAuditOutput(out)
		}
	})
	r.WaitReady()
	return &auditNode{r, p, cfg}
}

func (n *auditNode) login(u testenv.User) []nats.Option {
	return []nats.Option{nats.RootCAs(n.profile.CA), nats.UserInfo(u.Name, u.Password)}
}

func (n *auditNode) dial(u testenv.User) *natsClient {
	return dialNATS(n.T, n.profile.NATSURL(n.settings.NATSListen), n.login(u)...)
}

func (n *auditNode) client(u testenv.User) *client.Client {
	return connect(n.T, n.profile.NATSURL(n.settings.NATSListen), testenv.Namespace, n.login(u)...)
}

// https sends a request that the proxy forwards for 192.0.2.7. A user without a name is a token.
func (n *auditNode) https(u testenv.User, route, body string) {
	n.T.Helper()
	method, path, _ := strings.Cut(route, " ")
	url := n.profile.HTTPURL(n.settings.HTTPListen) + "/api/v1" + path
	req, err := http.NewRequestWithContext(n.T.Context(), method, url, strings.NewReader(body))
	testenv.Must(n.T, err)
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("X-Forwarded-For", "192.0.2.7")
	if u.Name == "" && u.Password != "" {
		req.Header.Set("Authorization", "Bearer "+u.Password)
	}
	c := n.profile.HTTPClient(u)
	defer c.CloseIdleConnections()
	resp, err := c.Do(req)
	testenv.Must(n.T, err)
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	testenv.Must(n.T, err)
}

// openAuditSession opens a session, and returns the JSON fields that identify the session.
func openAuditSession(t *testing.T, nc *nats.Conn) string {
	t.Helper()
	secret := fmt.Sprintf(`"secret":%q`, base64.StdEncoding.EncodeToString([]byte(auditSecret)))
	msg := nodetest.Request(t, nc, "coord.v1.default.session.open", `{"ttl":"3600s",`+secret+`}`)
	var reply struct{ Session, Generation string }
	testenv.Must(t, json.Unmarshal(msg.Data, &reply))
	if reply.Session == "" {
		t.Fatalf("session.open returned %s, want a session", msg.Data)
	}
	return fmt.Sprintf(`"session":%q,%s`, reply.Session, secret)
}

// auditRecords returns the audit records with a message and with all key=value pairs of filter.
func auditRecords(t *testing.T, log *nodetest.LogBuffer, message, filter string) (found []map[string]any) {
	t.Helper()
	for line := range strings.Lines(log.String()) {
		var record map[string]any
		testenv.Must(t, json.Unmarshal([]byte(line), &record))
		matches := record["@module"] == "coordd.audit" && record["@message"] == message
		for pair := range strings.FieldsSeq(filter) {
			key, value, _ := strings.Cut(pair, "=")
			matches = matches && fmt.Sprint(record[key]) == value
		}
		if matches {
			found = append(found, record)
		}
	}
	return found
}

// awaitRecord waits for a matching record.
func awaitRecord(t *testing.T, log *nodetest.LogBuffer, message, filter string) {
	t.Helper()
	testenv.Eventually(t, fmt.Sprintf("a %q record with %s", message, filter), func() bool {
		return len(auditRecords(t, log, message, filter)) > 0
	})
}

// expectCount checks the number of matching records of a stopped node.
func (n *auditNode) expectCount(want int, message, filter string) {
	n.T.Helper()
	if got := len(auditRecords(n.T, n.Log, message, filter)); got != want {
		n.T.Errorf("the log has %d %q records with %q, want %d", got, message, filter, want)
	}
}

// expectAbsent checks that the log contains no secret and none of texts.
func (n *auditNode) expectAbsent(texts ...string) {
	n.T.Helper()
	texts = append(texts, auditToken, auditSecret, base64.StdEncoding.EncodeToString([]byte(auditSecret)),
		alice.Password, n.profile.App.Password, n.profile.Operator.Password)
	for _, text := range texts {
		if strings.Contains(n.Log.String(), text) {
			n.T.Errorf("the log contains %q, want no occurrence", text)
		}
	}
}
