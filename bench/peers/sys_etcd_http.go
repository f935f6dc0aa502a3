package main

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"time"
)

const etcdHTTPConfig = etcdConfig + "revision of a put; JSON gateway on a persistent connection to the leader; " +
	"lock: the lock service with a lease that needs no renewal"

// etcdHTTP uses etcd's JSON gateway.
type etcdHTTP struct{ etcdSys }

func (s *etcdHTTP) NewClient(ctx context.Context) (Client, error) { return clientAtLeader(ctx, s) }

func (s *etcdHTTP) newClientAt(ctx context.Context, node int) (Client, error) {
	g := &gateway{base: s.httpURL(node) + "/v3/", http: s.newHTTPClient()}
	if s.secure() {
		var login struct{ Token string }
		err := g.post(ctx, "auth/authenticate", map[string]any{"name": appUser, "password": password}, &login)
		if err != nil {
			return nil, err
		}
		g.token = login.Token
	}
	var lease struct{ ID string }
	if err := g.post(ctx, "lease/grant", map[string]any{"TTL": time.Hour.Seconds()}, &lease); err != nil {
		return nil, err
	}
	g.lease = lease.ID
	return &bareClient{requester: g}, nil
}

// newMaxHoldClient returns an ordinary client, because etcd has no maximum hold time.
func (s *etcdHTTP) newMaxHoldClient(ctx context.Context, node int) (Client, error) {
	return s.newClientAt(ctx, node)
}

// gateway sends requests to etcd's JSON gateway.
type gateway struct {
	base, token, lease string
	http               *http.Client
}

func (g *gateway) post(ctx context.Context, path string, body map[string]any, into any) error {
	b, err := json.Marshal(body)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, g.base+path, bytes.NewReader(b))
	if err != nil {
		return err
	}
	if g.token != "" {
		req.Header.Set("Authorization", g.token)
	}
	return exchangeJSON(g.http, req, into)
}

func (g *gateway) acquire(ctx context.Context, lock string) (uint64, func(context.Context) error, error) {
	var r struct {
		Header struct {
			Revision uint64 `json:",string"`
		}
		Key []byte
	}
	err := g.post(ctx, "lock/lock", map[string]any{"name": []byte("/lock/" + lock), "lease": g.lease}, &r)
	return r.Header.Revision, func(ctx context.Context) error {
		return g.post(ctx, "lock/unlock", map[string]any{"key": r.Key}, new(struct{}))
	}, err
}

func (g *gateway) getLock(ctx context.Context, key string) error {
	return g.post(ctx, "kv/range", map[string]any{"key": []byte(key)}, new(struct{}))
}

func (g *gateway) nextID(ctx context.Context, seq string) (string, error) {
	var r struct{ Header struct{ Revision string } }
	err := g.post(ctx, "kv/put", map[string]any{"key": []byte("/id/" + seq)}, &r)
	return r.Header.Revision, err
}

func (g *gateway) close() { g.http.CloseIdleConnections() }
