package client

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
)

// serveAsRemoved acts as a server that advertises other until the client sends its first request.
func serveAsRemoved(listener net.Listener, other net.Addr, exits bool) {
	conn, err := listener.Accept()
	listener.Close()
	if err != nil {
		return
	}
	defer conn.Close()
	const info = `INFO {"proto":1,"headers":true,"max_payload":4096,"connect_urls":[%s]}` + "\r\n"
	fmt.Fprintf(conn, info, fmt.Sprintf("%q,%q", listener.Addr(), other))
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		switch line := lines.Text(); {
		case line == "PING":
			fmt.Fprint(conn, "PONG\r\n")
		case strings.HasPrefix(line, "PUB "):
			fmt.Fprintf(conn, info, fmt.Sprintf("%q", listener.Addr()))
			if exits {
				return
			}
		}
	}
}

func TestClientLeavesRemovedServerOfItsOnlyURL(t *testing.T) {
	t.Parallel()
	other := listenNATS(t, &server.Options{})
	responder := dialNATS(t, other)
	_, err := responder.Subscribe("coord.v1.>", func(m *nats.Msg) { _ = m.Respond([]byte("{}")) })
	check(t, err)
	check(t, responder.FlushTimeout(testenv.Timeout))
	for name, exits := range map[string]bool{"server exits": true, "server stays": false} {
		t.Run(name, func(t *testing.T) {
			var wg sync.WaitGroup
			defer wg.Wait()
			listener, err := net.Listen("tcp", testenv.Addresses(t, 1)[0])
			check(t, err)
			defer listener.Close()
			wg.Go(func() { serveAsRemoved(listener, other.Addr(), exits) })
			ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
			defer cancel()
			slowDial := WithNATSOptions(nats.Timeout(testenv.Timeout))
			c, err := Connect(ctx, "nats://"+listener.Addr().String(), WithTimeout(time.Hour), slowDial)
			check(t, err)
			defer c.Close()
			_, err = c.Election("e").Leader(ctx)
			wantMatch(t, "Leader", err, nil)
		})
	}
}
