package credentials

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/coordd/coordd/internal/base/certchain"
	"github.com/coordd/coordd/internal/base/files"
)

// FileError describes a problem with a credential file and how to fix it.
type FileError struct {
	What string // Certificate, Key or Authorities
	File string
	Err  error
}

// Error returns a message that includes the file name.
func (e *FileError) Error() string { return fmt.Sprintf("%s file %s: %s", e.What, e.File, e.Err) }

// Unwrap returns the cause.
func (e *FileError) Unwrap() error { return e.Err }

// Values of FileError.What.
const (
	// Certificate identifies the member's certificate file.
	Certificate = "certificate"
	// Key identifies the private key file.
	Key = "key"
	// Authorities identifies the CA file.
	Authorities = "authority"
)

// fileContents holds the raw contents of the files.
type fileContents struct {
	cert, key   []byte
	authorities []authorityFile
}

type authorityFile struct {
	path string
	text []byte
}

// digest identifies the contents.
func (r fileContents) digest() string {
	texts := [][]byte{r.cert, r.key}
	for _, file := range r.authorities {
		texts = append(texts, file.text)
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%x", texts))
	return string(sum[:])
}

// readFiles reads the files and checks the permissions of the key file.
func readFiles(cfg *Config) (r fileContents, err error) {
	if r.cert, err = files.Read(cfg.Cert); err != nil {
		return r, &FileError{Certificate, cfg.Cert, stripPath(err)}
	}
	bundle, err := files.Read(cfg.Authority)
	if err != nil {
		return r, &FileError{Authorities, cfg.Authority, stripPath(err)}
	}
	more, err := readAuthorityDir(cfg.AuthorityDir)
	if err != nil {
		return r, err
	}
	r.authorities = append([]authorityFile{{cfg.Authority, bundle}}, more...)
	info, err := files.Stat(cfg.Key)
	if err != nil {
		return r, &FileError{Key, cfg.Key, stripPath(err)}
	}
	if r.key, err = files.Read(cfg.Key); err != nil {
		return r, &FileError{Key, cfg.Key, stripPath(err)}
	}
	// Report swapped files first, because the permission error would be misleading.
	if isKey(r.cert) && !isKey(r.key) && bytes.Contains(r.key, []byte(certificateBegins)) {
		return r, &FileError{
			Certificate, cfg.Cert, fmt.Errorf("contains a private key, and key file %s contains a certificate: "+
				"the two files are swapped", cfg.Key),
		}
	}
	if mode := info.Mode().Perm(); mode&0o007 != 0 {
		return r, &FileError{Key, cfg.Key, fmt.Errorf("accessible to all users (mode %04o): run chmod 600 %s, "+
			"and replace the key if other users have accounts on this host", mode, cfg.Key)}
	}
	return r, nil
}

const certificateBegins = "-----BEGIN CERTIFICATE-----"

// isKey reports whether a PEM file contains a private key and no certificate.
func isKey(text []byte) bool {
	return bytes.Contains(text, []byte("PRIVATE KEY-----")) && !bytes.Contains(text, []byte(certificateBegins))
}

// stripPath removes the file name from err, because FileError already includes it.
func stripPath(err error) error {
	if e := files.ExplainIn("", err); e != nil {
		return e
	}
	if p := (*fs.PathError)(nil); errors.As(err, &p) {
		return p.Err
	}
	return err
}

// loaded holds validated credentials.
type loaded struct {
	digest      string // of the files
	cert        tls.Certificate
	roots       *x509.CertPool
	authorities []*x509.Certificate   // the contents of roots
	chains      [][]*x509.Certificate // from cert to roots
	expiring    *x509.Certificate     // the certificate in chains whose expiry invalidates cert
}

// check parses and validates the file contents.
func check(cfg *Config, r fileContents, now time.Time) (*loaded, error) {
	h := &loaded{digest: r.digest(), roots: x509.NewCertPool()}
	for _, file := range r.authorities {
		if err := h.trust(file.text); err != nil {
			return nil, &FileError{Authorities, file.path, err}
		}
		if err := cfg.rejectClientAuthorities(h.authorities); err != nil {
			return nil, &FileError{Authorities, file.path, err}
		}
		if err := cfg.rejectClientIssuers(h.authorities); err != nil {
			return nil, &FileError{Authorities, file.path, err}
		}
	}
	chain, err := files.Certificates(r.cert)
	if err != nil {
		return nil, &FileError{Certificate, cfg.Cert, err}
	}
	if _, err := files.PrivateKey(r.key); err != nil {
		return nil, &FileError{Key, cfg.Key, err}
	}
	if h.cert, err = files.KeyPair(r.cert, r.key); err != nil {
		return nil, &FileError{
			Key, cfg.Key, fmt.Errorf("does not match the certificate in %s (%w): "+
				"use the key that the certificate was issued for", cfg.Cert, err),
		}
	}
	if err := verifyLeaf(cfg, h.cert.Leaf, now); err != nil {
		return nil, &FileError{Certificate, cfg.Cert, err}
	}
	h.chains, err = verify(chain, h.roots, now)
	if err != nil {
		return nil, &FileError{Certificate, cfg.Cert, explainChainError(cfg, err, now)}
	}
	if err := cfg.rejectClientAuthorities(h.chains...); err != nil {
		return nil, &FileError{Certificate, cfg.Cert, err}
	}
	if err := cfg.rejectClientIssuers(h.chains...); err != nil {
		return nil, &FileError{Certificate, cfg.Cert, err}
	}
	h.expiring = certchain.FirstToExpire(h.chains)
	return h, nil
}

// trust adds the CAs of a PEM file.
func (h *loaded) trust(text []byte) error {
	authorities, err := files.Certificates(text)
	if err != nil {
		return err
	}
	for _, a := range authorities {
		if !a.IsCA {
			return fmt.Errorf("%q is not a CA certificate", a.Subject)
		}
		if !slices.ContainsFunc(h.authorities, a.Equal) {
			h.authorities = append(h.authorities, a)
			h.roots.AddCert(a)
		}
	}
	return nil
}

// ErrNotYetValid means that a certificate is not yet valid according to the local clock. The error
// may be transient if the clock is behind.
var ErrNotYetValid = errors.New("not valid yet")

func notYetValidError(what string, cert *x509.Certificate, now time.Time) error {
	return fmt.Errorf("%w: %s is valid from %s, but the local clock shows %s",
		ErrNotYetValid, what, cert.NotBefore.Format(time.RFC3339), now.UTC().Format(time.RFC3339))
}

// verifyLeaf validates this member's certificate with the same checks that its peers apply.
func verifyLeaf(cfg *Config, leaf *x509.Certificate, now time.Time) error {
	remedy := fmt.Sprintf("issue a new certificate with `credentials.Authority.Issue` for `%s`", cfg.Member)
	switch name, err := NameOf(leaf); {
	case err != nil:
		return fmt.Errorf("%w: %s", err, remedy)
	case name.Cluster != cfg.Cluster:
		return fmt.Errorf("issued for cluster %q, but this node is in cluster %q: "+
			"set credentials.Config.Cluster to %s, or %s",
			name.Cluster, cfg.Cluster, name.Cluster, remedy)
	case name.Member == "":
		return fmt.Errorf("issued for client %q, not for a member: %s", name.Client, remedy)
	case name.Member != cfg.Member:
		return fmt.Errorf("issued for member %q, but this node is member %q: use the certificate of %s, or %s",
			name.Member, cfg.Member, cfg.Member, remedy)
	case now.After(leaf.NotAfter):
		return fmt.Errorf("expired on %s: %s", leaf.NotAfter.Format(time.RFC3339), remedy)
	case now.Before(leaf.NotBefore):
		return notYetValidError("the certificate", leaf, now)
	case !slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageServerAuth) ||
		!slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageClientAuth):
		return errors.New("must have the extended key usages serverAuth and clientAuth, " +
			"because a member acts as both server and client")
	}
	return nil
}

// explainChainError adds the remedy to an error from verifying the chain of a valid leaf.
func explainChainError(cfg *Config, err error, now time.Time) error {
	var invalid x509.CertificateInvalidError
	if !errors.As(err, &invalid) || invalid.Reason != x509.Expired {
		return fmt.Errorf("%w: add the issuing CA to %s on all members, or use a certificate from the cluster's CA",
			err, cfg.Authority)
	}
	issuer := fmt.Sprintf("the issuer certificate %q", invalid.Cert.Subject)
	if now.Before(invalid.Cert.NotBefore) {
		return notYetValidError(issuer, invalid.Cert, now)
	}
	return fmt.Errorf("%s has expired (%w): renew or replace that CA", issuer, err)
}
