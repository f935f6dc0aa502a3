package client

import (
	"cmp"
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// watchedCluster keeps a watcher with the cluster of its first read. Indexes, terms and fences of
// two clusters are not comparable, so a watcher that continued in another cluster would skip events.
//
// The watcher is bound, not its client: a client without a session can watch the new cluster.
type watchedCluster struct {
	id    string // empty until a response has named the cluster
	index uint64 // highest log index that a read has returned
}

type watchedClusterKey struct{}

// bind returns a context whose requests must all reach the watched cluster. Those requests must be
// linearizable reads, and must not overlap.
func (w *watchedCluster) bind(ctx context.Context) context.Context {
	return context.WithValue(ctx, watchedClusterKey{}, w)
}

// watchedClusterOf returns nil unless ctx belongs to a watcher.
func watchedClusterOf(ctx context.Context) *watchedCluster {
	w, _ := ctx.Value(watchedClusterKey{}).(*watchedCluster)
	return w
}

// address names the cluster in a request, so that a node of any release rejects it elsewhere.
func (w *watchedCluster) address(req proto.Message) {
	if w.id != "" {
		m := req.ProtoReflect()
		m.Set(m.Descriptor().Fields().ByName("cluster"), protoreflect.ValueOfString(w.id))
	}
}

// isOther reports whether id, which may be empty, names another cluster.
func (w *watchedCluster) isOther(id string) bool { return id != "" && w.id != "" && id != w.id }

// confirm records a response, and returns WRONG_CLUSTER if another cluster sent it. id is empty if
// the response names no cluster, as before release 0.5.0. Only a lower index then reveals a new log.
func (w *watchedCluster) confirm(id string, rep proto.Message) error {
	index := w.index
	if m, ok := rep.(interface{ GetIndex() uint64 }); ok {
		index = m.GetIndex()
	}
	switch {
	case w.isOther(id):
		return wrongCluster("the watch began in cluster %s, but this is cluster %s", w.id, id)
	case w.id == "" && index < w.index:
		return wrongCluster("the watch had reached log index %d, but this cluster is at index %d", w.index, index)
	}
	w.id = cmp.Or(w.id, id)
	w.index = max(w.index, index)
	return nil
}

func wrongCluster(format string, args ...any) error {
	return rejectionOf(coorddv1.NewError(coorddv1.CodeWrongCluster, fmt.Sprintf(format, args...)), "")
}
