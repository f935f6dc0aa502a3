//go:build e2e

package e2e

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/test/testenv"
)

// startEventFilter returns the URL of a NATS proxy for a node. The proxy drops session events, which
// NATS delivers at most once, so that a holder does not learn of a forced release.
func startEventFilter(t *testing.T, p *testenv.Profile, n testenv.Node) string {
	config := serverTLS(t, p, n)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	var relays sync.WaitGroup
	t.Cleanup(func() {
		listener.Close()
		relays.Wait()
	})
	relays.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			relays.Go(func() { relayWithoutEvents(conn, n.NATS, p, config) })
		}
	})
	return p.NATSURL(listener.Addr().String())
}

// serverTLS returns the configuration of a server that clients trust like a node, or nil without TLS.
func serverTLS(t *testing.T, p *testenv.Profile, n testenv.Node) *tls.Config {
	if !p.Secure() {
		return nil
	}
	settings, err := p.Settings(n)
	testenv.Must(t, err)
	cert, err := tls.LoadX509KeyPair(settings["node-tls-cert"], settings["node-tls-key"])
	testenv.Must(t, err)
	return &tls.Config{Certificates: []tls.Certificate{cert}}
}

// relayWithoutEvents serves one connection. The client sees any error as a disconnect.
func relayWithoutEvents(downstream net.Conn, address string, p *testenv.Profile, config *tls.Config) {
	defer downstream.Close()
	upstream, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer upstream.Close()
	if relayNATSMessage(downstream, bufio.NewReader(upstream)) != nil { // INFO precedes the handshake
		return
	}
	if p.Secure() {
		trust := p.TLSConfig()
		trust.ServerName = p.Host
		upstream = tls.Client(upstream, trust)
		downstream = tls.Server(downstream, config)
	}
	go func() {
		_, _ = io.Copy(upstream, downstream)
		upstream.Close()
	}()
	messages := bufio.NewReader(upstream)
	for err == nil {
		err = relayNATSMessage(downstream, messages)
	}
}

// relayNATSMessage copies one message of a NATS server, unless the message is a session event.
func relayNATSMessage(to io.Writer, from *bufio.Reader) error {
	line, err := from.ReadString('\n')
	if err != nil {
		return err
	}
	var payload []byte
	if strings.HasPrefix(line, "MSG ") || strings.HasPrefix(line, "HMSG ") {
		fields := strings.Fields(line)
		size, err := strconv.Atoi(fields[len(fields)-1])
		if err != nil {
			return err
		}
		payload = make([]byte, size+len("\r\n"))
		if _, err := io.ReadFull(from, payload); err != nil {
			return err
		}
		if strings.HasPrefix(fields[1], strings.TrimSuffix(subjects.Events(testenv.Namespace, 0), "0")) {
			return nil
		}
	}
	_, err = to.Write(append([]byte(line), payload...))
	return err
}
