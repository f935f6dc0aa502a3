package gateway_test

import (
	"fmt"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

func TestStreamsShareOneSubscriptionAndFilterByPrefix(t *testing.T) {
	t.Parallel()
	const streams, changes = 30, 50
	r := readyNode(t)
	var mu sync.Mutex
	var conns []*nats.Conn
	connect := func(login gateway.Login, opts ...nats.Option) (*nats.Conn, error) {
		nc, err := r.ConnectAs(login, opts...)
		mu.Lock()
		defer mu.Unlock()
		conns = append(conns, nc)
		return nc, err
	}
	g := gateway.New(gateway.Config{Connect: connect, Timeout: nodetest.RequestTimeout})
	server := httptest.NewServer(g)
	defer server.Close()
	defer g.Close()
	address := server.Listener.Addr().String()
	for i := range streams - 1 {
		openStream(t, address, fmt.Sprintf("/events?prefix=idle-%d/", i), "").position()
	}
	last := openStream(t, address, "/events?prefix=last/", "").position()
	for i := range changes {
		acquire(t, r, fmt.Sprintf("/locks/other-%d?ttl=1h", i))
	}
	acquire(t, r, "/locks/last%2Fx?ttl=1h")
	last.expect("GRANTED")

	mu.Lock()
	defer mu.Unlock()
	if len(conns) != 2 {
		t.Fatalf("the login opened %d connections, want one for requests and one for notifications", len(conns))
	}
	testenv.Eventually(t, "the notifications", func() bool { return conns[1].Stats().InMsgs > changes })
	if got := conns[1].Stats().InMsgs; got != changes+1 {
		t.Errorf("%d streams received %d notifications, want %d", streams, got, changes+1)
	}
}

func TestManyMemberStreamsShareOneWatch(t *testing.T) {
	t.Parallel()
	const streams = 60
	r := readyNode(t)
	conns := make(chan *nats.Conn, 1)
	connect := func(login gateway.Login, opts ...nats.Option) (*nats.Conn, error) {
		nc, err := r.ConnectAs(login, opts...)
		conns <- nc
		return nc, err
	}
	g := gateway.New(gateway.Config{Connect: connect, Timeout: nodetest.RequestTimeout})
	server := httptest.NewServer(g)
	defer server.Close()
	defer g.Close()
	for range streams {
		openStream(t, server.Listener.Addr().String(), "/members/events", "").expect("STATE")
	}
	if got := (<-conns).NumSubscriptions(); got > streams/2 {
		t.Errorf("%d streams have %d subscriptions, want at most %d", streams, got, streams/2)
	}
}

func TestBusyLoginClosesUnusedNotificationConnection(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	var mu sync.Mutex
	var latest *nats.Conn
	connect := func(login gateway.Login, opts ...nats.Option) (nc *nats.Conn, err error) {
		mu.Lock()
		defer mu.Unlock()
		latest, err = r.ConnectAs(login, opts...)
		return latest, err
	}
	g := gateway.New(gateway.Config{Connect: connect, KeepCaller: time.Millisecond, Timeout: nodetest.RequestTimeout})
	server := httptest.NewServer(g)
	defer server.Close()
	defer g.Close()
	address := server.Listener.Addr().String()
	openStream(t, address, "/members/events", "").expect("STATE") // keeps the login in use
	requests := latest
	for _, name := range []string{"a", "b"} {
		stream := openStream(t, address, "/locks/"+name+"/events", "").position()
		mu.Lock()
		notifications := latest
		mu.Unlock()
		acquire(t, r, "/locks/"+name+"?ttl=1h")
		stream.expect("GRANTED")
		if notifications == requests || notifications.IsClosed() {
			t.Fatalf("the stream of %s has no connection for notifications, want an open one", name)
		}
		stream.close()
		testenv.Eventually(t, "the connection for notifications to close", notifications.IsClosed)
	}
	if requests.IsClosed() {
		t.Error("the gateway closed the connection for requests, want it open while a stream uses it")
	}
}
