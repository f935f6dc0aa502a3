package certchain

import (
	"bytes"
	"crypto/x509"
	"slices"
)

// FindAuthority returns the first of the authorities that occurs in any chain, or nil. FindAuthority
// compares keys, because a renewed or cross-signed CA has several certificates.
func FindAuthority(authorities []*x509.Certificate, chains ...[]*x509.Certificate) *x509.Certificate {
	for _, ca := range authorities {
		sameKey := func(c *x509.Certificate) bool {
			return bytes.Equal(c.RawSubjectPublicKeyInfo, ca.RawSubjectPublicKeyInfo)
		}
		for _, chain := range chains {
			if slices.ContainsFunc(chain, sameKey) {
				return ca
			}
		}
	}
	return nil
}

// FindIssued returns the first of the authorities that a CA in any chain has signed, or nil.
func FindIssued(authorities []*x509.Certificate, chains ...[]*x509.Certificate) *x509.Certificate {
	for _, issuer := range slices.Concat(chains...) {
		for _, ca := range authorities {
			if ca.CheckSignatureFrom(issuer) == nil {
				return ca
			}
		}
	}
	return nil
}
