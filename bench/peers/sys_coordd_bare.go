package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"strconv"

	"github.com/nats-io/nats.go"
)

const (
	bareNATSConfig = coorddConfig + "; JSON requests on a NATS connection to the leader, without the Go client; " +
		"get: lock.get, id: id.next"
	bareHTTPConfig = coorddConfig + "; HTTP API on a persistent connection to the leader; " +
		"lock: with an Idempotency-Key, get: GET of a lock, id: POST /ids"
)

// coorddBare sends the same requests directly over NATS or HTTP, without the Go client.
type coorddBare struct {
	coorddSys
	connect func(s *coorddSys, node int) (requester, error)
}

func newBare(connect func(*coorddSys, int) (requester, error), flags ...string) System {
	return &coorddBare{coorddSys: coorddSys{flags: flags}, connect: connect}
}

// requester sends requests to a node.
type requester interface {
	// acquire acquires a lock with an implicit session, and returns a function that releases it.
	acquire(ctx context.Context, lock string) (fence uint64, release func(context.Context) error, err error)
	getLock(ctx context.Context, lock string) error
	nextID(ctx context.Context, seq string) (string, error)
	close()
}

func (s *coorddBare) NewClient(ctx context.Context) (Client, error) { return clientAtLeader(ctx, s) }

func (s *coorddBare) newClientAt(_ context.Context, node int) (Client, error) {
	w, err := s.connect(&s.coorddSys, node)
	return &bareClient{requester: w}, err
}

func (s *coorddBare) newMaxHoldClient(_ context.Context, node int) (Client, error) {
	return &bareClient{requester: s.httpRequester(node, "&max_hold=60s")}, nil
}

type bareClient struct {
	requester
	release func(context.Context) error
}

func (c *bareClient) Acquire(ctx context.Context, lock string) (fence uint64, err error) {
	fence, c.release, err = c.acquire(ctx, lock)
	return fence, err
}

func (c *bareClient) Release(ctx context.Context, _ string, _ uint64) error { return c.release(ctx) }

func (c *bareClient) NextID(ctx context.Context, name string) (uint64, error) {
	id, err := c.nextID(ctx, name)
	if err != nil {
		return 0, err
	}
	return strconv.ParseUint(id, 10, 64)
}

func (c *bareClient) Put(ctx context.Context, _ string, _ []byte) error {
	_, err := c.nextID(ctx, "put")
	return err
}

func (c *bareClient) Get(ctx context.Context, key string) ([]byte, error) {
	return val100, c.getLock(ctx, key)
}

func (c *bareClient) Close() { c.requester.close() }

// bareNATS sends requests over NATS.
type bareNATS struct{ nc *nats.Conn }

func (s *coorddSys) connectNATS(node int) (requester, error) {
	nc, err := nats.Connect(s.nats(node), s.login(appUser)...)
	return bareNATS{nc}, err
}

func (w bareNATS) request(ctx context.Context, verb string, body, into any) error {
	b, err := json.Marshal(body)
	if err != nil {
		return err
	}
	msg, err := w.nc.RequestWithContext(ctx, "coord.v1.default."+verb, b)
	if err != nil {
		return err
	}
	if message := msg.Header.Get("Nats-Service-Error"); message != "" {
		return errors.New(message)
	}
	return json.Unmarshal(msg.Data, into)
}

func (w bareNATS) acquire(ctx context.Context, lock string) (uint64, func(context.Context) error, error) {
	secret := make([]byte, 16)
	_, _ = rand.Read(secret) // crypto/rand.Read never fails
	var r struct {
		Session string
		Fence   uint64 `json:",string"`
	}
	err := w.request(ctx, "lock.take."+lock, map[string]any{"ttl": "15s", "wait": "10s", "secret": secret}, &r)
	return r.Fence, func(ctx context.Context) error {
		return w.request(ctx, "session.close", map[string]any{"session": r.Session, "secret": secret}, new(struct{}))
	}, err
}

func (w bareNATS) getLock(ctx context.Context, lock string) error {
	return w.request(ctx, "lock.get."+lock, struct{}{}, new(struct{}))
}

func (w bareNATS) nextID(ctx context.Context, seq string) (string, error) {
	var r struct{ IDs []string }
	if err := w.request(ctx, "id.next."+seq, map[string]any{"format": "int"}, &r); err != nil {
		return "", err
	}
	return r.IDs[0], nil
}

func (w bareNATS) close() { w.nc.Close() }

// bareHTTP sends requests over HTTP.
type bareHTTP struct {
	base   string
	http   *http.Client
	secure bool
	params string // additional parameters of an acquire
}

func (s *coorddSys) connectHTTP(node int) (requester, error) { return s.httpRequester(node, ""), nil }

func (s *coorddSys) httpRequester(node int, params string) bareHTTP {
	return bareHTTP{s.httpURL(node) + "/api/v1", s.newHTTPClient(), s.secure(), params}
}

func (w bareHTTP) request(ctx context.Context, method, path string, header http.Header, into any) error {
	req, err := http.NewRequestWithContext(ctx, method, w.base+path, nil)
	if err != nil {
		return err
	}
	if header != nil {
		req.Header = header
	}
	if w.secure {
		req.SetBasicAuth(appUser, password)
	}
	return exchangeJSON(w.http, req, into)
}

// exchangeJSON sends a request, and decodes a successful response.
func exchangeJSON(c *http.Client, req *http.Request, into any) error {
	resp, err := c.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, bytes.TrimSpace(body))
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(body, into)
}

// acquire sends the idempotency headers of the Python and JavaScript clients.
func (w bareHTTP) acquire(ctx context.Context, lock string) (uint64, func(context.Context) error, error) {
	random := make([]byte, 16)
	_, _ = rand.Read(random) // crypto/rand.Read never fails
	key := hex.EncodeToString(random)
	// net/http retries a request that has an Idempotency-Key if a reused connection fails.
	attempts := 0
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GetConn: func(string) { attempts++ }})
	var r struct {
		Token string
		Fence uint64 `json:",string"`
	}
	err := w.request(ctx, http.MethodPost, "/locks/"+lock+"?ttl=15s&wait=10s"+w.params,
		http.Header{"Idempotency-Key": {key}}, &r)
	return r.Fence, func(ctx context.Context) error {
		header := http.Header{"Coordd-Token": {r.Token}}
		if attempts == 1 {
			header.Set("Idempotency-Release", key)
		}
		return w.request(ctx, http.MethodDelete, "/locks/"+lock, header, new(struct{}))
	}, err
}

func (w bareHTTP) getLock(ctx context.Context, lock string) error {
	return w.request(ctx, http.MethodGet, "/locks/"+lock, nil, new(struct{}))
}

func (w bareHTTP) nextID(ctx context.Context, seq string) (string, error) {
	var r struct{ IDs []string }
	if err := w.request(ctx, http.MethodPost, "/ids?format=int&seq="+seq, nil, &r); err != nil {
		return "", err
	}
	return r.IDs[0], nil
}

func (w bareHTTP) close() { w.http.CloseIdleConnections() }
