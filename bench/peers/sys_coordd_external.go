package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

var externalConfig = strings.Replace(coorddConfig, "embedded NATS", "3 nats-server processes", 1)

// externalSys is a cluster in which node n uses nats-server process n. The servers listen on the
// ports of the embedded ones.
type externalSys struct {
	coorddSys
	servers procs
}

// The limits are those of deploy/nats/nats-server.conf.
const externalServerConfig = `server_name: nats-%[1]d
listen: %[2]q
cluster {
  name: peerbench
  listen: %[3]q
  routes: [%[4]s]
  %[5]s
}
%[5]s
max_payload: 524288
ping_interval: "5s"
ping_max: 2
write_deadline: "2s"
no_fast_producer_stall: true
`

// The nodes have permissions too, because NATS checks them for each response.
const externalUsers = `authorization { users: [
  {user: node, password: %[3]q, permissions: {
    publish: ["_INBOX.>", "coord.>"], subscribe: ["_INBOX.coordd.>", "coord.>", "$SRV.>"]}}
  {user: %[1]s, password: %[3]q}
  {user: %[2]s, password: %[3]q, permissions: {
    publish: ["coord.v1.default.>"],
    subscribe: ["_INBOX.%[2]s.>", "coord.v1.default.evt.>", "coord.v1.default.watch.>"]}}
]}
`

func (s *externalSys) passwordFile() string { return filepath.Join(s.dir, "node.password") }

// prepare starts the NATS servers.
func (s *externalSys) prepare() error {
	s.servers.nodes = map[int]*process{}
	s.servers.dir = filepath.Join(s.dir, "nats")
	if err := os.Mkdir(s.servers.dir, 0o700); err != nil {
		return err
	}
	hash, err := passwordHash()
	if err != nil {
		return err
	}
	for n := range 3 {
		var tls, users string
		if s.secure() {
			cert, key := s.keyPair(n)
			tls = fmt.Sprintf("tls {cert_file: %q, key_file: %q, ca_file: %q, timeout: 5}", cert, key, s.caFile())
			users = fmt.Sprintf(externalUsers, adminUser, appUser, hash)
		}
		routes := `"` + strings.Join(s.routes(n), `", "`) + `"`
		text := fmt.Sprintf(externalServerConfig, n, s.addr(coorddNATSPort+n), s.addr(coorddRoutePort+n), routes, tls)
		path := filepath.Join(s.servers.dir, fmt.Sprintf("n%d.conf", n))
		if err := os.WriteFile(path, []byte(text+users), 0o600); err != nil {
			return err
		}
		if err := s.servers.start(n, binPath("nats-server"), "-c", path); err != nil {
			return err
		}
	}
	return os.WriteFile(s.passwordFile(), []byte(password), 0o600)
}

func (s *externalSys) Restart(_ context.Context, n int) error {
	if !s.secure() {
		return s.serve(n, "--nats-external", s.nats(n))
	}
	return s.serve(n, "--nats-external", "tls://"+s.addr(coorddNATSPort+n), "--nats-ca", s.caFile(),
		"--nats-user", "node", "--nats-password-file", s.passwordFile())
}

// newClientAt selects a random server, because clients of external NATS do not move to the leader.
func (s *externalSys) newClientAt(ctx context.Context, _ int) (Client, error) {
	return s.NewClient(ctx)
}

func (s *externalSys) nodePIDs() map[int][]int {
	pids := s.procs.nodePIDs()
	for n, pid := range s.servers.PIDs() {
		pids[n] = append(pids[n], pid)
	}
	return pids
}

func (s *externalSys) Stop() {
	s.procs.Stop()
	s.servers.Stop()
}
