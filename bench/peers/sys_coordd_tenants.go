package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/pkg/client"
)

const tenantsConfig = coorddConfig + "; a quota, a namespace rate, an audited admin and certificate logins"

// tenantsSys is a cluster with all features for sharing. The load stays within its limits.
type tenantsSys struct{ coorddSys }

func (s *tenantsSys) prepare() error {
	if !s.secure() {
		return errors.New("coordd-tenants requires the condition +secure")
	}
	if err := s.runCoordd("pki", "issue", "--client", appUser); err != nil {
		return err
	}
	base := filepath.Join(s.dir, "pki", appUser+".client")
	s.appLogin = []nats.Option{nats.RootCAs(s.caFile()), nats.ClientCert(base+".crt", base+".key"),
		nats.UserInfo(appUser, ""), client.PrivateInbox}
	s.flags = []string{"--namespace-rate", "1000000"}
	hash, err := passwordHash()
	if err != nil {
		return err
	}
	const users = `users:
  - {user: %[1]s, password: %[3]q, admin: true, audited: true}
  - {user: %[2]s, certificate: ["coordd://peerbench/client/%[2]s"], namespaces: [default]}
`
	return os.WriteFile(s.usersFile(), fmt.Appendf(nil, users, adminUser, appUser, hash), 0o600)
}

// createUsers sets the quota of the application's namespace.
func (s *tenantsSys) createUsers(ctx context.Context) error {
	if err := waitWrite(ctx, s); err != nil {
		return err
	}
	return s.runCoordd("quota", "set", "default", "--bytes", "32MiB", "--holds", "20000", "--sessions", "2000",
		"--nats-url", s.urls(-1), "--tls-ca", s.caFile(), "--user", adminUser, "--password", password)
}
