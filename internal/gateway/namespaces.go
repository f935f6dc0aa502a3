package gateway

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/gateway/rolling"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Replica reads this node's state, which may be stale. It checks no permissions.
type Replica interface {
	// Namespaces returns, in order, up to limit namespaces in use that sort after the given one.
	Namespaces(ctx context.Context, after string, limit int) ([]string, error)
	// Totals returns the totals of each namespace, optionally with job and shard group health.
	Totals(ctx context.Context, namespaces []string, health bool) ([]*coorddv1.TotalsReply, error)
}

// ReadAccess describes the namespaces that a user may read.
type ReadAccess struct {
	Namespaces []string // "*" stands for all
	SomeNames  bool     // the user may read only certain names, and therefore no totals
}

const defaultNamespacePage, maxNamespacePage = 100, 1000

// namespaceList is the response of GET /namespaces.
type namespaceList struct {
	Namespaces []namespaceEntry `json:"namespaces"`
	Current    string           `json:"current"` // the namespace of the request
	// Complete is false if this node does not know the user's permissions or withholds reads, so that
	// the user may be able to read more namespaces.
	Complete      bool   `json:"complete"`
	NextPageToken string `json:"next_page_token"`
}

type namespaceEntry struct {
	Name   string          `json:"name"`
	Totals json.RawMessage `json:"totals"` // null if the user may not read them
}

var namespacesRoute = &route{method: get, path: "/namespaces", serve: listNamespaces,
	summary: "List the namespaces that the caller may read, from this node's local state.",
	in:      new(coorddv1.LockListRequest), paramFields: []string{"page_size", "page_token"}, renamed: paged,
	extra: map[string]kind{"health": {flag: true}},
	example: object{
		"namespaces":      []any{object{"name": "", "totals": new(coorddv1.TotalsReply)}},
		"current":         "",
		"complete":        true,
		"next_page_token": "",
	}}

// listNamespaces needs no leader. A page token is the last name of a page, so it reveals nothing
// that the page does not.
func listNamespaces(c *call) error {
	var health bool
	if err := extract(c.params, "health", &health); err != nil {
		return err
	}
	in, _, err := c.message()
	if err != nil {
		return err
	}
	r := in.(*coorddv1.LockListRequest)
	after, limit := r.GetPageToken(), int(min(cmp.Or(r.GetPageSize(), defaultNamespacePage), maxNamespacePage))
	if after != "" && subjects.CheckNamespace(after) != nil {
		return badRequest("invalid page_token: not issued by this listing")
	}
	access, known := c.readAccess()
	if !known || c.g.cfg.WithholdsReads() {
		return c.listOwnNamespace(after, health)
	}
	names := slices.Clone(access.Namespaces)
	if slices.Contains(names, "*") {
		names = slices.DeleteFunc(append(names, c.ns), func(ns string) bool { return ns == "*" })
		if !access.SomeNames { // a namespace can be in use because of names that the user may not see
			used, err := c.g.cfg.Replica.Namespaces(c.ctx, after, limit+1)
			if err != nil {
				return replicaBusy(err)
			}
			names = append(names, used...)
		}
		known = !access.SomeNames
	}
	slices.Sort(names)
	names = slices.DeleteFunc(slices.Compact(names), func(ns string) bool { return ns <= after })
	list := namespaceList{Current: c.ns, Complete: known}
	if len(names) > limit {
		list.NextPageToken = names[limit-1]
		names = names[:limit]
	}
	totals := make([]*coorddv1.TotalsReply, len(names))
	if !access.SomeNames {
		if health && !c.turn.Held() { // scans on this goroutine
			if err := c.beginTurn(); err != nil {
				return err
			}
		}
		if totals, err = c.g.cfg.Replica.Totals(c.ctx, names, health); err != nil {
			return replicaBusy(err)
		}
	}
	return c.respondNamespaces(list, names, totals)
}

func replicaBusy(err error) error {
	return reject(coorddv1.CodeBusy, "failed to read this node's state: %v", err)
}

// readAccess returns the namespaces that the caller may read, if this node knows them.
func (c *call) readAccess() (access ReadAccess, known bool) {
	switch {
	case c.g.cfg.Replica == nil || c.g.cfg.ReadAccess == nil:
		return access, false
	case c.login.Role != User:
		return ReadAccess{Namespaces: []string{"*"}}, true
	}
	return c.g.cfg.ReadAccess(c.login.User)
}

// listOwnNamespace lists the request's namespace if NATS lets the caller read it. Probing other
// namespaces would disclose their names to a user of another NATS account, who can subscribe to the
// probes.
func (c *call) listOwnNamespace(after string, health bool) error {
	list, totals := namespaceList{Current: c.ns}, new(coorddv1.TotalsReply)
	request := &coorddv1.TotalsRequest{Health: health}
	err := rolling.Read(c.ctx, c.operator(), verb.StaleNamespaceTotals, "", request, totals)
	switch {
	case codeOf(err) == coorddv1.CodeDenied, c.ns <= after:
		return c.respondNamespaces(list, nil, nil)
	case err != nil:
		return err
	}
	return c.respondNamespaces(list, []string{c.ns}, []*coorddv1.TotalsReply{totals})
}

func (c *call) respondNamespaces(list namespaceList, names []string, totals []*coorddv1.TotalsReply) (err error) {
	list.Namespaces = make([]namespaceEntry, len(names))
	for i, name := range names {
		list.Namespaces[i].Name = name
		if totals[i] == nil {
			continue
		}
		if list.Namespaces[i].Totals, err = document.From(totals[i]); err != nil {
			return err
		}
	}
	body, err := json.Marshal(list)
	if err != nil {
		return err
	}
	c.endTurn()
	c.retainBytes(len(body))
	c.wrote = true
	writeJSON(c.w, http.StatusOK, body)
	return nil
}
