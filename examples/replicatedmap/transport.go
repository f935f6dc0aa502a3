package main

import (
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/credentials"
	peerhttp "github.com/coordd/coordd/pkg/transport/http"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/udp"
)

// connect creates the transport selected on the command line. All members must use the same
// transport and the same TLS mode.
func (l *commandLine) connect(s *settings) (transport.Transport, error) {
	cfg := tcp.Config{Listen: s.address, Logger: s.logger}
	var err error
	switch {
	case l.cert != "":
		cfg.Credentials, err = credentials.Load(credentials.Config{Cert: l.cert, Key: l.key, Authority: l.authority,
			Cluster: clusterName, Member: nameOf(s.id), Logger: s.logger})
	case l.throwaway:
		cfg.Credentials, err = throwawayCredentials(l.tlsDir, s)
	}
	if err != nil {
		return nil, err
	}
	if l.overHTTP {
		return peerhttp.New(peerhttp.Config{TCP: cfg})
	}
	if l.datagrams {
		return udp.New(udp.Config{TCP: cfg})
	}
	return tcp.New(cfg)
}
