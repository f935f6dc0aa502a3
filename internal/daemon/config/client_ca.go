package config

import (
	"crypto/x509"
	"slices"

	"github.com/coordd/coordd/internal/base/certchain"
	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/natsserver/certlogin"
	"github.com/coordd/coordd/pkg/transport/credentials"
)

const requiresNodeTLS = "requires TLS: set --node-tls-cert, --node-tls-key and --node-tls-ca"

// checkClientCA validates --client-tls-ca and the settings that it depends on.
func (c *Config) checkClientCA() error {
	switch {
	case c.ClientTLSCA == "":
		return nil
	case c.NATSExternal != "":
		return Errorf("client-tls-ca", "cannot be combined with --nats-external: map certificates to users in that server")
	case c.NATSUsers == "":
		return Errorf("client-tls-ca", "requires --nats-users, which maps certificates to users")
	case !c.HasTLS():
		return Errorf("client-tls-ca", requiresNodeTLS)
	}
	member, err := credentials.Load(c.Credentials())
	if err != nil {
		return TLSError(err)
	}
	_, err = c.LoadClientCAs(member)
	return err
}

// LoadClientCAs reads the CAs of workload certificates, and rejects a CA that member depends on or
// trusts. The result is nil without --client-tls-ca. member is nil until the node has loaded its files.
func (c *Config) LoadClientCAs(member *credentials.Credentials) ([]*x509.Certificate, error) {
	path := c.ClientTLSCA
	if path == "" {
		return nil, nil
	}
	text, err := files.Read(path)
	if err != nil {
		return nil, Errorf("client-tls-ca", "%w", err)
	}
	authorities, err := files.Certificates(text)
	if err != nil {
		return nil, Errorf("client-tls-ca", "%s: %w", path, err)
	}
	for _, ca := range authorities {
		if !ca.IsCA {
			return nil, Errorf("client-tls-ca", "%s: %q is not a CA certificate", path, ca.Subject)
		}
	}
	if member == nil {
		return authorities, nil
	}
	state := member.State()
	if ca := certchain.FindAuthority(authorities, state.Authorities, slices.Concat(state.Chains...)); ca != nil {
		return nil, Errorf("client-tls-ca", "%s: %q is also a member CA, so a workload could obtain a member's access: "+
			"use separate CAs for members and workloads", path, ca.Subject)
	}
	if ca := certchain.FindIssued(authorities, state.Authorities, slices.Concat(state.Chains...)); ca != nil {
		return nil, Errorf("client-tls-ca", "%s: %q was issued by a member CA, so removing this client CA later would "+
			"give workloads a member's access: list only the members' own intermediate in --node-tls-ca", path, ca.Subject)
	}
	return authorities, nil
}

// checkCertificateUsers rejects certificate logins that could never succeed on this node.
func (c *Config) checkCertificateUsers(a *natsserver.Access) error {
	if a.Operator != nil && c.ClientTLSCA != "" {
		return Errorf("client-tls-ca", "requires users in %s, which has an operator instead", c.NATSUsers)
	}
	for _, u := range a.Users {
		if len(u.CertificateNames) > 0 && !c.HasTLS() {
			return Errorf("nats-users", "%s: user %s: certificate %s", c.NATSUsers, u.Name, requiresNodeTLS)
		}
		for _, name := range u.CertificateNames {
			if err := certlogin.CheckIssuer(name, c.Cluster, c.ClientTLSCA != ""); err != nil {
				return Errorf("nats-users", "%s: user %s: %w", c.NATSUsers, u.Name, err)
			}
		}
	}
	return nil
}
