package daemon

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/base/dns"
)

var errCertificateLogsIn = errors.New("NATS requires a client certificate, and the node's certificate logs in " +
	"without valid credentials (verify_and_map, no_auth_user or no users), so the node does not present it for this caller")

// vouchingDialer connects an HTTP caller to a server with `verify: true`, which needs the node's
// certificate. The certificate must grant nothing. Before each connection, the same server process
// must therefore reject the certificate with a wrong version of the caller's secret.
type vouchingDialer struct {
	wrong    nats.Options
	kind     string    // which credentials the caller has
	accepted *sync.Map // kinds and servers that have accepted a wrong secret
}

// vouch is the last option of a caller's connection that presents the node's certificate.
func (d *Daemon) vouch(o *nats.Options) error {
	d.external.verifies.Store(true)
	o.TLSConfig = nil
	o.TLSCertCB = d.certificate
	wrong := nats.Options{Name: "coordd " + d.cfg.Name + " login check", Timeout: o.Timeout, SkipHostLookup: true,
		Secure: true, RootCAsCB: o.RootCAsCB, TLSCertCB: o.TLSCertCB, SignatureCB: o.SignatureCB}
	if o.UserInfo != nil {
		wrong.User, wrong.Password = o.UserInfo()
	}
	if wrong.Password != "" {
		wrong.Password = rand.Text()
	}
	if o.Token != "" {
		wrong.Token = rand.Text()
	}
	if o.UserJWT != nil {
		wrong.UserJWT = func() (string, error) { return rand.Text(), nil }
	}
	o.SkipHostLookup = true // the trial verifies the server's name
	o.CustomDialer = &vouchingDialer{wrong, fmt.Sprint(wrong.User != "", wrong.Password != "", o.Token != "", o.UserJWT != nil),
		&d.external.accepted}
	return nil
}

// Dial implements nats.CustomDialer. One address can lead to several servers, and a reload rejects
// any login in flight, so Dial continues until it reaches a server that has rejected two trials.
func (v *vouchingDialer) Dial(network, address string) (net.Conn, error) {
	rejections := make(map[string]int)
	for range 32 {
		conn, err := dialGreeted(network, address, v.wrong.Timeout)
		if err != nil {
			return nil, err
		}
		if _, known := v.accepted.Load(v.kind + conn.ID); known {
			return nil, errors.Join(errCertificateLogsIn, conn.Close())
		}
		if rejections[conn.ID] == 2 {
			return conn, nil
		}
		trial := v.wrong
		trial.Url = address
		trial.CustomDialer = conn
		nc, err := trial.Connect()
		if err == nil {
			nc.Close()
			v.accepted.Store(v.kind+conn.ID, true)
			return nil, errCertificateLogsIn
		}
		if !errors.Is(err, nats.ErrAuthorization) {
			return nil, err
		}
		rejections[conn.ID]++
	}
	return nil, fmt.Errorf("%s leads to too many NATS servers; list them in --nats-external", address)
}

// greetedConn is a connection that repeats the server's greeting. As a dialer, it returns itself.
type greetedConn struct {
	net.Conn `json:"-"`
	ID       string `json:"server_id"`
	reader   io.Reader
}

func (c *greetedConn) Read(p []byte) (int, error)         { return c.reader.Read(p) }
func (c *greetedConn) Dial(_, _ string) (net.Conn, error) { return c, nil }

func dialGreeted(network, address string, timeout time.Duration) (*greetedConn, error) {
	conn, err := net.DialTimeout(network, dns.Absolute(address), timeout)
	if err != nil {
		return nil, err
	}
	_ = conn.SetDeadline(time.Now().Add(timeout)) // fails only if the read does
	line, err := bufio.NewReaderSize(conn, 32<<10).ReadSlice('\n')
	c := &greetedConn{Conn: conn, reader: io.MultiReader(bytes.NewReader(line), conn)}
	if err == nil {
		err = json.Unmarshal(bytes.TrimPrefix(line, []byte("INFO")), c)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("failed to read the greeting of %s: %w", address, err), conn.Close())
	}
	return c, nil
}
