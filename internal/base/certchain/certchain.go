package certchain

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"slices"
)

// FirstToExpire returns the certificate whose expiry invalidates the leaf. One valid chain is
// enough, so a CA does not count if its renewed copy is trusted too. chains must not be empty.
func FirstToExpire(chains [][]*x509.Certificate) *x509.Certificate {
	byExpiry := func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
	var limits []*x509.Certificate
	for _, chain := range chains {
		// A CA wins a tie, because a new leaf would not last longer.
		rootFirst := slices.Clone(chain)
		slices.Reverse(rootFirst)
		limits = append(limits, slices.MinFunc(rootFirst, byExpiry))
	}
	return slices.MaxFunc(limits, byExpiry)
}

// Fingerprint identifies a certificate.
func Fingerprint(cert *x509.Certificate) string { return digest(cert.Raw) }

// AuthorityIDs returns the sorted IDs of the CAs among certs. An ID covers the subject and the key,
// so a CA that is renewed with the same key keeps its ID.
func AuthorityIDs(certs ...[]*x509.Certificate) []string {
	var ids []string
	for _, cert := range slices.Concat(certs...) {
		if cert.IsCA {
			ids = append(ids, digest(slices.Concat(cert.RawSubject, cert.RawSubjectPublicKeyInfo)))
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// digest is short because it serves diagnostics and grants no access.
func digest(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:8])
}
