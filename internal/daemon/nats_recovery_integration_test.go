//go:build integration

package daemon_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// natsRules are the parts of a server's configuration that a test changes.
type natsRules struct{ permissions, limits, server string }

// reloadableNATS is an external server with the user "node", and an unrestricted anonymous user.
type reloadableNATS struct {
	*server.Server
	t          *testing.T
	addr, path string
}

func startReloadableNATS(t *testing.T, rules natsRules) *reloadableNATS {
	t.Helper()
	s := &reloadableNATS{t: t, addr: nodetest.FreeAddr(t), path: filepath.Join(t.TempDir(), "nats.conf")}
	s.Server = nodetest.StartExternalNATS(t, s.addr, *s.options(rules))
	return s
}

func (s *reloadableNATS) options(rules natsRules) *server.Options {
	s.t.Helper()
	testenv.Must(s.t, os.WriteFile(s.path, fmt.Appendf(nil, `listen: %q
no_auth_user: app
accounts {A {users: [{user: app, password: app}, {user: node, password: node, permissions: {%s}}], limits: {%s}}}
%s`, s.addr, rules.permissions, rules.limits, rules.server), 0o600))
	opts, err := server.ProcessConfigFile(s.path)
	testenv.Must(s.t, err)
	return opts
}

func (s *reloadableNATS) reload(rules natsRules) {
	s.t.Helper()
	testenv.Must(s.t, s.ReloadOptions(s.options(rules)))
}

// configsOn returns the settings of a cluster with one node for each server.
func configsOn(t *testing.T, servers ...*reloadableNATS) []config.Config {
	cfgs := nodetest.ClusterConfigs(t, len(servers))
	for i, s := range servers {
		cfgs[i].NATSListen, cfgs[i].NATSExternal = "", "nats://node:node@"+s.addr
	}
	return cfgs
}

func awaitNATSFault(r *nodetest.Node, text string) {
	r.T.Helper()
	testenv.Must(r.T, testenv.Poll(r.Config().Name+" to report a NATS fault", func() error {
		_, ready := r.Get("/readyz?verbose")
		_, metrics := r.Get("/metrics")
		if !strings.Contains(ready, text) || !strings.Contains(metrics, "\ncoordd_nats_connected 0\n") || r.Service().Serving() {
			return fmt.Errorf("/readyz returned %q, want %q, coordd_nats_connected 0 and paused expiry", ready, text)
		}
		return nil
	}))
}

func awaitService(t *testing.T, s *reloadableNATS, nodes []*nodetest.Node) {
	t.Helper()
	for _, r := range nodes {
		r.WaitReady()
	}
	if _, err := nodetest.TryLock(t, s.ClientURL()); err != nil {
		t.Fatalf("TryLock returned %v, want a lock", err)
	}
}

func TestNodesReportAndRepairLossOfNATS(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		rules natsRules
		want  string
	}{
		"client subjects": {natsRules{permissions: `subscribe: {deny: "coord.v1.>"}`}, "NATS rejects a subscription"},
		"keepalives":      {natsRules{permissions: `subscribe: {deny: "coord.v1.*.session.keepalive"}`}, "session.keepalive"},
		"locks":           {natsRules{permissions: `subscribe: {deny: "coord.v1.*.lock.>"}`}, "coord.v1.*.lock.acquire"},
		"probes":          {natsRules{permissions: `subscribe: {deny: "coord.node.v1.>"}`}, "not connected to NATS"},
		"inbox":           {natsRules{permissions: `subscribe: {deny: "_INBOX.>"}`}, "not connected to NATS"},
		"responses":       {natsRules{permissions: `publish: {deny: "_INBOX.>"}`}, "not connected to NATS"},
		"subscriptions":   {natsRules{limits: "max_subscriptions: 10"}, "max_subscriptions"},
		// Only a leader exceeds this limit, and remembers it as a follower.
		"leader's subscriptions": {natsRules{limits: "max_subscriptions: 80"}, "max_subscriptions"},
		// nats.go closes the connection for good, and the next one keeps the low limit.
		"payload": {natsRules{server: "max_payload: 16"}, "not connected to NATS"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startReloadableNATS(t, natsRules{})
			nodes := nodetest.StartAll(t, configsOn(t, s, s, s))
			s.reload(test.rules)
			for _, r := range nodes {
				awaitNATSFault(r, test.want)
			}
			s.reload(natsRules{})
			awaitService(t, s, nodes)
		})
	}
}

func TestNodeLearnsOfRestoredPayloadLimit(t *testing.T) {
	t.Parallel()
	s := startReloadableNATS(t, natsRules{})
	r := nodetest.StartAll(t, configsOn(t, s))[0]
	normal := r.Service().Conn().MaxPayload()
	s.reload(natsRules{server: "max_payload: 1024"})
	testenv.Must(t, r.Service().Conn().Publish("_INBOX.large", make([]byte, 2048)))
	testenv.Eventually(t, "a connection with the low limit", func() bool { return r.Service().Conn().MaxPayload() == 1024 })
	s.reload(natsRules{})
	testenv.Eventually(t, "a connection with the normal limit", func() bool { return r.Service().Conn().MaxPayload() == normal })
	awaitService(t, s, []*nodetest.Node{r})
}

func TestNodesServeWithoutSubjectsThatLocksDoNotNeed(t *testing.T) {
	t.Parallel()
	s := startReloadableNATS(t, natsRules{
		permissions: `subscribe: {deny: ["$SRV.>", "coord.as.v1.>", "coord.admin.v1.member.list", "coord.v1.*.job.list"]}`})
	nodes := nodetest.StartAll(t, configsOn(t, s))
	awaitService(t, s, nodes)
	svc := nodes[0].Service()
	want := []string{"coord.admin.v1.member.list", "coord.v1.*.job.list"}
	testenv.Eventually(t, "the status to list the denied subjects", func() bool { return slices.Equal(svc.Status().NatsDenied, want) })

	s.reload(natsRules{})
	nc := dialNATS(t, s.ClientURL()).nc
	nodetest.Request(t, nc, "$SRV.PING", "")
	nodetest.Request(t, nc, "coord.admin.v1.member.list", "{}")
	testenv.Eventually(t, "the status to list no denied subject", func() bool { return len(svc.Status().NatsDenied) == 0 })
	if log := nodes[0].Log.String(); strings.Contains(log, "NATS rejects") || strings.Contains(log, "replacing the connection") {
		t.Errorf("the node treated a denial as a loss of NATS, want it to keep its connection:\n%s", log)
	}
}

func TestNodeServesWhenProbesOfPeersAreDenied(t *testing.T) {
	t.Parallel()
	s := startReloadableNATS(t, natsRules{})
	nodes := nodetest.StartAll(t, configsOn(t, s, s, s))
	s.reload(natsRules{permissions: `publish: {deny: ["coord.node.v1.n2.probe", "coord.node.v1.n3.probe"]}`})
	awaitNATSFault(nodes[1], "not connected to NATS")
	awaitNATSFault(nodes[2], "not connected to NATS")
	testenv.Eventually(t, "n1, which may probe only itself, to serve", nodes[0].Service().Serving)
	awaitService(t, s, nodes[:1])
}

// The permissions of a leaf connection drop probes without an error.
func TestNodesServeWhenLeafConnectionsDenyProbes(t *testing.T) {
	t.Parallel()
	port := nodetest.FreeAddr(t)
	hub := startReloadableNATS(t, natsRules{server: fmt.Sprintf("leafnodes {listen: %q}", port)})
	var leaves []*reloadableNATS
	for range 3 {
		leaves = append(leaves, startReloadableNATS(t, natsRules{server: fmt.Sprintf(
			`leafnodes {remotes: [{url: "nats://app:app@%s", account: A, deny_exports: "coord.node.v1.*.probe"}]}`, port)}))
	}
	awaitService(t, hub, nodetest.StartAll(t, configsOn(t, leaves...)))
}

func TestNodeOfAnotherClusterIsNoPathToQuorum(t *testing.T) {
	t.Parallel()
	alone, shared := startReloadableNATS(t, natsRules{}), startReloadableNATS(t, natsRules{})
	nc := dialNATS(t, alone.ClientURL()).nc
	for name, header := range map[string]nats.Header{"n2": {verb.ClusterHeader: {"other"}}, "n3": nil} {
		body, err := proto.Marshal(&coorddv1.ProbeReply{Name: name, Healthy: true})
		testenv.Must(t, err)
		_, err = nc.Subscribe("coord.node.v1."+name+".probe", func(m *nats.Msg) { _ = m.RespondMsg(&nats.Msg{Data: body, Header: header}) })
		testenv.Must(t, err)
	}
	testenv.Must(t, nc.FlushTimeout(testenv.Timeout))
	cfgs := configsOn(t, alone, shared, shared)
	n1 := nodetest.Start(t, cfgs[0])
	awaitService(t, shared, nodetest.StartAll(t, cfgs[1:]))
	testenv.Eventually(t, "n1 to be cut off", n1.Service().CutOff)
	awaitNATSFault(n1, "cannot reach a quorum of members over NATS")
}

func TestYieldedClusterHearsOnlyBeacons(t *testing.T) {
	t.Parallel()
	s := startReloadableNATS(t, natsRules{})
	serving := nodetest.Start(t, nodetest.ExternalConfig(t, "blue", s.ClientURL(), ""))
	testenv.Eventually(t, "the first cluster to be clearly older", func() bool {
		serving.WaitReady()
		age, leads := serving.Raft().ClusterTime()
		return leads && age > int64(2*time.Second)
	})
	var yielded []*nodetest.Node
	for _, cfg := range configsOn(t, s, s, s) {
		yielded = append(yielded, nodetest.Start(t, cfg))
	}
	testenv.Eventually(t, "the serving cluster to report the conflict", func() bool {
		_, metrics := serving.Get("/metrics")
		return strings.Contains(serving.Service().Status().GetNatsConflict(), "has yielded") && strings.Contains(metrics, "\ncoordd_nats_shared 1\n")
	})
	for _, r := range yielded {
		awaitNATSFault(r, `another cluster, "blue"`)
		r.As().Send("POST /locks/x?ttl=1m", "").Want(t, "an HTTP acquire at a node that has yielded", 503, coorddv1.CodeNotLeader)
	}
	testenv.Must(t, testenv.Poll("only the subscriptions to beacons to remain", func() error {
		z, err := s.Connz(&server.ConnzOptions{Subscriptions: true, Username: true, User: "node"})
		testenv.Must(t, err)
		var got []string
		for _, c := range z.Conns {
			got = append(got, c.Subs...)
		}
		if want := slices.Repeat([]string{verb.BeaconSubject}, 3); !slices.Equal(got, want) {
			return fmt.Errorf("the nodes subscribe to %q, want %q", got, want)
		}
		return nil
	}))
	awaitService(t, s, []*nodetest.Node{serving})
	for _, r := range yielded {
		r.Stop()
	}
	testenv.Eventually(t, "the conflict to end", func() bool { return serving.Service().NATSShared() == nil })
}

func TestNodeServesIDsIfLocksWereNeverPermitted(t *testing.T) {
	t.Parallel()
	s := startReloadableNATS(t, natsRules{permissions: `subscribe: {deny: "coord.v1.*.lock.>"}`})
	r := nodetest.StartAll(t, configsOn(t, s))[0]
	testenv.Eventually(t, "a healthy node that reports the denial", func() bool {
		st := r.Service().Status()
		return st.NatsConnected && len(st.NatsDenied) > 0
	})
}

func TestNodeReportsDeniedResponses(t *testing.T) {
	t.Parallel()
	s := startReloadableNATS(t, natsRules{permissions: `publish: {deny: "_INBOX.app.>"}`})
	r := nodetest.StartAll(t, configsOn(t, s))[0]
	nc := dialNATS(t, s.ClientURL()).nc
	testenv.Eventually(t, "a healthy node that reports the denial", func() bool {
		testenv.Must(t, nc.PublishRequest("coord.v1.default.lock.get.x", "_INBOX.app.1", nil))
		st := r.Service().Status()
		return st.NatsConnected && strings.Contains(fmt.Sprint(st.NatsDenied), "responses")
	})
}

func TestYieldedClusterStaysYieldedOnceItsTimeIsAhead(t *testing.T) {
	t.Parallel()
	s := startReloadableNATS(t, natsRules{})
	awaitAge := func(r *nodetest.Node, least int64) (age int64) {
		testenv.Eventually(t, "the cluster time to advance", func() (leads bool) {
			age, leads = r.Raft().ClusterTime()
			return leads && age > least
		})
		return age
	}
	blueConfig, greenConfig := nodetest.ExternalConfig(t, "blue", s.ClientURL(), ""), nodetest.ExternalConfig(t, "green", s.ClientURL(), "")
	blue := nodetest.Start(t, blueConfig)
	blue.WaitReady()
	awaitAge(blue, int64(2*time.Second))
	green := nodetest.Start(t, greenConfig)
	testenv.Eventually(t, "green to record that it has yielded", func() bool {
		_, err := os.Stat(filepath.Join(greenConfig.DataDir, "yielded-to"))
		return err == nil
	})
	age := awaitAge(blue, 0)
	blue.Stop()
	awaitAge(green, age+int64(4*time.Second))
	green.Stop()

	blue = nodetest.Start(t, blueConfig)
	blue.WaitReady()
	nodetest.Start(t, greenConfig)
	testenv.Eventually(t, "a conflict", func() bool { return blue.Service().NATSShared() != nil })
	if err := blue.Service().NATSYielded(); err != nil {
		t.Errorf("blue has yielded after the restart of green (%v), want green to yield", err)
	}
}
