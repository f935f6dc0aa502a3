//go:build net

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// flood is the number of connections that an unknown peer opens to a port.
const flood = 2000

// hostileShapes send garbage and connection floods directly to the nodes' ports.
func hostileShapes() (shapes []shape) {
	ports := []struct {
		name string
		port int
	}{{"peer", portPeer}, {"client", portNATS}, {"route", portRoutes}, {"http", portHTTP}}
	garbage := []struct {
		name  string
		bytes func(rnd *rand.Rand) []byte
	}{
		{"random bytes", func(rnd *rand.Rand) []byte {
			b := make([]byte, 1+rnd.IntN(100_000))
			for i := range b {
				b[i] = byte(rnd.Uint32())
			}
			return b
		}},
		{"an oversized frame", func(*rand.Rand) []byte { return bytes.Repeat([]byte{0xff}, 1<<16) }},
		{"an HTTP request", func(*rand.Rand) []byte {
			return []byte("POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 99999999999\r\n\r\n")
		}},
		{"a NATS message of a gigabyte", func(*rand.Rand) []byte { return []byte("CONNECT {}\r\nPUB x 1073741824\r\nabc") }},
		{"an unterminated line", func(*rand.Rand) []byte { return bytes.Repeat([]byte("CONNECT "), 1<<14) }},
		{"nothing at all", func(*rand.Rand) []byte { return nil }},
	}
	for _, p := range ports {
		shapes = append(shapes, shape{"hostile: garbage to the " + p.name + " port", held / 2, true, func(x *activeFault) {
			for _, nd := range x.Members {
				for _, g := range garbage {
					for range 5 {
						x.sendBytes(x.f.at(nd.Name, p.port), g.bytes(x.rnd))
					}
				}
			}
		}}, shape{fmt.Sprintf("hostile: %d connections to the %s port", flood, p.name), held, true, func(x *activeFault) {
			x.flood(x.f.at(x.Members[x.rnd.IntN(len(x.Members))].Name, p.port))
		}})
	}
	return shapes
}

// sendBytes sends bytes to an address and keeps the connection open until the fault ends or the
// other side closes it.
func (x *activeFault) sendBytes(addr string, b []byte) {
	x.t.Helper()
	c, err := net.DialTimeout("tcp", addr, testenv.Timeout)
	if err != nil {
		x.t.Errorf("%s no longer accepts connections: %v", addr, err)
		return
	}
	x.undo = append(x.undo, func() { c.Close() })
	x.during.Go(func() {
		_ = c.SetWriteDeadline(time.Now().Add(held))
		_, _ = c.Write(b) // the node may close the connection mid-write
		_ = c.SetReadDeadline(time.Now().Add(held))
		_, _ = io.Copy(io.Discard, c)
	})
}

// flood opens many idle connections.
func (x *activeFault) flood(addr string) {
	for range flood {
		c, err := net.DialTimeout("tcp", addr, time.Second)
		if err != nil {
			return // hitting a connection limit is acceptable
		}
		x.undo = append(x.undo, func() { c.Close() })
	}
}
