package natsserver

import (
	"bytes"
	"net"

	"github.com/nats-io/nats-server/v2/server"
)

// loginConnProvider makes connections to a server in this process for clients that it may refuse.
type loginConnProvider struct{ *server.Server }

// InProcessConn implements nats.InProcessConnProvider.
func (g loginConnProvider) InProcessConn() (net.Conn, error) {
	conn, err := g.Server.InProcessConn()
	if err != nil {
		return nil, err
	}
	return &loginConn{Conn: conn}, nil
}

// loginConn is the client's end of a pipe that holds nothing. A client writes its login and a PING, and reads then; a server that refuses the
// login writes that, and takes no PING any more: each would wait for the other. So the second write goes on by itself.
type loginConn struct {
	net.Conn
	writes int
	second chan struct{} // closed when it is done
}

// Write implements net.Conn.
func (g *loginConn) Write(b []byte) (int, error) {
	switch g.writes++; g.writes {
	case 2:
		ping := bytes.Clone(b)
		g.second = make(chan struct{})
		go func() { // ends with the connection
			defer close(g.second)
			_, _ = g.Conn.Write(ping) // the next write fails too
		}()
		return len(b), nil
	case 3:
		<-g.second
	}
	return g.Conn.Write(b)
}
