package main

import (
	"context"
	"fmt"
	"net"
	"sync"
)

// pipes is a network of net.Pipe. Unlike sockets, pipes let the clock of a synctest bubble advance.
type pipes struct {
	mu        sync.Mutex
	listeners map[string]*pipeListener
}

// listen returns a listener at a new address.
func (p *pipes) listen() net.Listener {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := &pipeListener{address: fmt.Sprintf("web%d:80", len(p.listeners)), conns: make(chan net.Conn), closed: make(chan struct{})}
	p.listeners[l.address] = l
	return l
}

func (p *pipes) dial(ctx context.Context, _, address string) (net.Conn, error) {
	p.mu.Lock()
	l := p.listeners[address]
	p.mu.Unlock()
	if l == nil {
		return nil, fmt.Errorf("no listener at %s", address)
	}
	client, server := net.Pipe()
	select {
	case l.conns <- server:
		return client, nil
	case <-l.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// pipeListener implements net.Listener and net.Addr.
type pipeListener struct {
	address string
	conns   chan net.Conn
	once    sync.Once
	closed  chan struct{}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error    { l.once.Do(func() { close(l.closed) }); return nil }
func (l *pipeListener) Addr() net.Addr  { return l }
func (l *pipeListener) Network() string { return "pipe" }
func (l *pipeListener) String() string  { return l.address }
