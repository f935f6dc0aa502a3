//go:build unix

package natstest

import (
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
)

// Options returns the options with which `client.Connect` logs in as u.
func Options(p *testenv.Profile, u testenv.User) []nats.Option {
	if !p.Secure() {
		return nil
	}
	return []nats.Option{nats.RootCAs(p.CA), nats.UserInfo(u.Name, u.Password)}
}

// Connect opens a bare NATS connection as u, with the user's private inbox.
func Connect(p *testenv.Profile, u testenv.User, urls string, extra ...nats.Option) (*nats.Conn, error) {
	options := Options(p, u)
	if p.Secure() {
		options = append(options, nats.CustomInboxPrefix("_INBOX."+u.Name))
	}
	return nats.Connect(urls, append(options, extra...)...)
}
