package natsserver

import (
	"bytes"
	"net"

	"github.com/nats-io/nats-server/v2/server"
)

// loginConnProvider creates in-process connections for clients that the server may reject.
type loginConnProvider struct{ *server.Server }

// InProcessConn implements nats.InProcessConnProvider.
func (g loginConnProvider) InProcessConn() (net.Conn, error) {
	conn, err := g.Server.InProcessConn()
	if err != nil {
		return nil, err
	}
	return &loginConn{Conn: conn}, nil
}

// loginConn is the client's end of an unbuffered pipe. A client writes CONNECT and PING before it
// reads. A server that rejects the login writes an error without reading the PING, so the two would
// deadlock. The second write is therefore asynchronous.
type loginConn struct {
	net.Conn
	writes          int
	secondWriteDone chan struct{} // closed when the second write completes
}

// Write implements net.Conn.
func (g *loginConn) Write(b []byte) (int, error) {
	g.writes++
	switch g.writes {
	case 2:
		ping := bytes.Clone(b)
		g.secondWriteDone = make(chan struct{})
		go func() { // exits when the connection closes
			defer close(g.secondWriteDone)
			_, _ = g.Conn.Write(ping) // on error, the next write fails too
		}()
		return len(b), nil
	case 3:
		<-g.secondWriteDone
	}
	return g.Conn.Write(b)
}
