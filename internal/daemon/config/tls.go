package config

import (
	"errors"

	"github.com/coordd/coordd/internal/raft/remedy"
	"github.com/coordd/coordd/pkg/transport/credentials"
)

// publicAddressAdvice is the remedy for a remotely reachable listener without TLS.
const publicAddressAdvice = "set --node-tls-cert, --node-tls-key and --node-tls-ca (`coordd pki` creates the files), " +
	"listen on 127.0.0.1, or set --insecure on a trusted network"

// CheckTLS validates the node's certificate with the same checks that its peers apply.
func (c *Config) CheckTLS() error {
	given := c.NodeTLSCert != "" || c.NodeTLSKey != "" || c.NodeTLSCA != "" || c.NodeTLSCADir != ""
	for _, s := range []struct{ setting, file string }{
		{"node-tls-cert", c.NodeTLSCert},
		{"node-tls-key", c.NodeTLSKey},
		{"node-tls-ca", c.NodeTLSCA},
	} {
		if given && s.file == "" {
			return Errorf(s.setting, "required: the certificate, key and CA must be set together")
		}
	}
	if !given {
		return nil
	}
	_, err := credentials.Load(c.Credentials())
	return TLSError(err)
}

// Credentials returns the TLS settings as a [credentials.Config].
func (c *Config) Credentials() credentials.Config {
	return credentials.Config{
		Cert:         c.NodeTLSCert,
		Key:          c.NodeTLSKey,
		Authority:    c.NodeTLSCA,
		AuthorityDir: c.NodeTLSCADir,
		Cluster:      c.Cluster,
		Member:       c.Name,
	}
}

// TLSError converts an error about a certificate, key or CA file into an [Error] for its flag.
func TLSError(err error) error {
	err = remedy.DaemonError(err)
	var file *credentials.FileError
	if !errors.As(err, &file) {
		return err
	}
	return &Error{Setting: map[string]string{credentials.Certificate: "node-tls-cert", credentials.Key: "node-tls-key",
		credentials.Authorities: "node-tls-ca"}[file.What], Err: err}
}

// HasTLS reports whether the node has a certificate.
func (c *Config) HasTLS() bool { return c.NodeTLSCert != "" }

// OnlyTLS reports whether connections to other machines require TLS.
func (c *Config) OnlyTLS() bool { return c.HasTLS() && !c.Insecure }

// checkPublic rejects a remotely reachable listener that does not authenticate its clients.
func (c *Config) checkPublic(l Listener) error {
	switch {
	case l.Setting == "http-listen" && c.HTTPDistrustLocal && !c.HasTLS() && !c.Insecure:
		return Errorf("http-trust-local", "false requires TLS: set --node-tls-cert, --node-tls-key and --node-tls-ca")
	case IsLoopback(l.Addr) || c.Insecure:
		return nil
	case !c.HasTLS():
		return Errorf(l.Setting, "%s is reachable from other hosts without authentication: %s",
			l.Addr, publicAddressAdvice)
	case l.Setting == "nats-listen" && c.NATSUsers == "":
		return Errorf(l.Setting, "%s is reachable from other hosts without client authentication: configure users "+
			"with --nats-users, listen on 127.0.0.1, or set --insecure on a trusted network", l.Addr)
	}
	return nil
}
