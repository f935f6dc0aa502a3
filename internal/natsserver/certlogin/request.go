package certlogin

import (
	"crypto/tls"
	"slices"
)

// maxAuthorityNameBytes limits the CA names in a certificate request. Java rejects handshake
// messages above 32 KiB.
const maxAuthorityNameBytes = 16 << 10

// Request makes cfg request a client certificate. The handshake accepts any certificate or none,
// because some clients send an unrelated one to every server. The request names the CAs if they fit,
// so that browsers and key stores select the right certificate.
//
// If forLogin is set, sessions are not resumed. A resumed session keeps its original certificate,
// although the client may have reconnected to present a new one.
func (t *Trust) Request(cfg *tls.Config, forLogin bool) {
	cfg.ClientAuth = tls.RequestClientCert
	cfg.SessionTicketsDisabled = forLogin
	authorities := slices.Concat(t.members, t.clients)
	size := 0
	for _, ca := range authorities {
		size += len(ca.RawSubject)
	}
	if size <= maxAuthorityNameBytes {
		cfg.ClientCAs = poolOf(authorities)
	}
}
