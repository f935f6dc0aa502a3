package cli

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"

	"github.com/coordd/coordd/internal/base/files"
)

// clientTLS loads the files specified by --tls-ca, --tls-cert and --tls-key. Errors include the
// flag name.
func clientTLS(ca, cert, key string) (*tls.Config, error) {
	cfg := &tls.Config{MinVersion: tls.VersionTLS12}
	if (cert == "") != (key == "") {
		return nil, usagef("--tls-cert and --tls-key must be set together")
	}
	if ca != "" {
		text, err := readInput(ca)
		if err == nil {
			cfg.RootCAs, err = files.CertPool(text)
		}
		if err != nil {
			return nil, flagFileError("tls-ca", ca, err)
		}
	}
	if cert == "" {
		return cfg, nil
	}
	chain, err := readInput(cert)
	if err != nil {
		return nil, flagFileError("tls-cert", cert, err)
	}
	private, err := readInput(key)
	if err != nil {
		return nil, flagFileError("tls-key", key, err)
	}
	_, certErr := files.Certificates(chain)
	_, keyErr := files.PrivateKey(private)
	if certErr != nil && keyErr != nil {
		if _, err := files.PrivateKey(chain); err == nil {
			return nil, flagFileError("tls-cert", cert, errors.New("--tls-cert and --tls-key are swapped"))
		}
	}
	switch {
	case certErr != nil:
		return nil, flagFileError("tls-cert", cert, certErr)
	case keyErr != nil:
		return nil, flagFileError("tls-key", key, keyErr)
	}
	pair, err := files.KeyPair(chain, private)
	if err != nil {
		return nil, flagFileError("tls-key", key, err)
	}
	cfg.Certificates = []tls.Certificate{pair}
	return cfg, nil
}

// flagFileError wraps an error with the flag and the file that caused it.
func flagFileError(flag, path string, err error) error {
	if p := (*fs.PathError)(nil); errors.As(err, &p) {
		return localFailure(fmt.Errorf("--%s: %w", flag, err)) // err already includes the path
	}
	return localFailure(fmt.Errorf("--%s %s: %w", flag, path, err))
}

// untrustedServerAdvice returns the error for a server certificate signed by an unknown CA.
func untrustedServerAdvice(server, ca string, err error) error {
	hint := "specify its CA with --tls-ca (ca.crt, if created by `coordd pki`)"
	if ca != "" {
		hint = "it was not signed by the CA in " + ca + " (--tls-ca)"
	}
	return unreachablef("certificate of %s is not trusted: %w; %s", server, err, hint)
}
