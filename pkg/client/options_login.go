package client

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/base/files"
)

// WithLogin makes [Connect] log in as a user. The password is empty for a user that logs in through
// [WithCertificate].
func WithLogin(user, password string) Option { return WithNATSOptions(nats.UserInfo(user, password)) }

// WithCA makes [Connect] require TLS, and trust only the CA certificates in a PEM file. The client
// rereads the file for each connection.
func WithCA(file string) Option {
	load := func() (*x509.CertPool, error) {
		text, err := files.Read(file)
		if err != nil {
			return nil, fmt.Errorf("failed to read the CA file: %w", err)
		}
		pool, err := files.CertPool(text)
		if err != nil {
			return nil, fmt.Errorf("invalid CA file %q: %w", file, err)
		}
		return pool, nil
	}
	_, err := load()
	return natsOption(func(o *nats.Options) error {
		o.RootCAsCB = load
		return nats.Secure()(o)
	}, err)
}

// WithCertificate makes [Connect] require TLS, and present the client certificate in two PEM files.
// The client rereads the files for each connection, so locks survive a rotation.
func WithCertificate(certFile, keyFile string) Option {
	if certFile == "" || keyFile == "" {
		return invalidOption(errors.New("a client certificate and its key must be set together"))
	}
	load := func() (pair tls.Certificate, err error) {
		cert, certErr := files.Read(certFile)
		key, keyErr := files.Read(keyFile)
		if err = errors.Join(certErr, keyErr); err == nil {
			pair, err = files.KeyPair(cert, key)
		}
		if err != nil {
			return pair, fmt.Errorf("failed to load the client certificate: %w", err)
		}
		return pair, nil
	}
	_, err := load()
	return natsOption(func(o *nats.Options) error {
		o.TLSCertCB = load
		return nats.Secure()(o)
	}, err)
}

func natsOption(option nats.Option, err error) Option {
	if err != nil {
		return invalidOption(err)
	}
	return WithNATSOptions(option)
}

// invalidOption makes the call that receives the option fail with err.
func invalidOption(err error) Option {
	return func(c *config) { c.invalid = errors.Join(c.invalid, err) }
}
