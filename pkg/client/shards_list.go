package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/shard"
	"github.com/coordd/coordd/internal/shard/worker"
	"github.com/coordd/coordd/internal/verb"
)

const (
	// shortList is the number of locks that all workers of a group can list at once without a backlog.
	shortList = 100

	// longListTimeout is the attempt timeout for longer lists. The leader executes every attempt, so
	// earlier retries would multiply its backlog until no response arrived in time. The leader rejects
	// a read that has waited for 5 s.
	longListTimeout = 6 * time.Second

	// maxListUpdates is the number of transitions above which a new list is cheaper than an update.
	maxListUpdates = 16
)

// holderList is the result of a worker.List.
type holderList struct {
	prefix  string
	index   uint64          // the holders reflect at least this log index
	digest  string          // empty if unknown
	holders []worker.Holder // never modified in place
}

func (d *shardDriver) list(a worker.List) {
	list := holderList{prefix: a.Prefix}
	if a.Poll && d.lastList.prefix == a.Prefix {
		list = d.lastList
	}
	largeGroup := d.largeGroup
	send := func(ctx context.Context, result *worker.Result) error {
		return d.retryThroughOutages(ctx, func(ctx context.Context) error {
			current, err := d.refreshList(ctx, list, largeGroup)
			if err != nil {
				return fmt.Errorf("failed to list locks: %w", err)
			}
			list = current
			result.Holders = current.holders
			return nil
		})
	}
	d.request(a.ID, send, func() {
		d.lastList = list
		d.largeGroup = d.largeGroup || len(list.holders) > shortList
	})
}

// refreshList reads only the changed locks of a long list, if the leader's history names them.
// Otherwise each join would make n workers read n slots.
func (s *Shards) refreshList(ctx context.Context, known holderList, largeGroup bool) (holderList, error) {
	if len(known.holders) <= shortList {
		return s.readList(ctx, known, largeGroup)
	}
	req := &coorddv1.LockChangesRequest{
		Prefix:     known.prefix,
		AfterIndex: known.index,
		PageSize:   maxListUpdates,
		Cluster:    s.c.clusterID(),
	}
	var rep coorddv1.LockChangesReply
	_, err := s.c.request(ctx, s.c.cfg, verb.LockChanges, "", req, &rep)
	if err != nil && !permissionDenied(err) {
		return holderList{}, err
	}
	if !rep.GetComplete() || rep.GetMore() {
		return s.readList(ctx, known, largeGroup)
	}
	var names []string
	for _, t := range rep.GetChanges() {
		names = append(names, t.GetName())
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if known, err = s.updateList(ctx, known, name); err != nil {
			return holderList{}, err
		}
	}
	known.index = rep.GetIndex()
	return known, nil
}

// updateList reads one lock of a list again, because a transition lacks the holder's metadata.
func (s *Shards) updateList(ctx context.Context, known holderList, name string) (holderList, error) {
	req := &coorddv1.LockListRequest{Prefix: name, PageSize: 1, Cluster: s.c.clusterID()}
	var rep coorddv1.LockListReply
	if _, err := s.c.request(ctx, s.c.cfg, verb.LockList, "", req, &rep); err != nil {
		return holderList{}, err
	}
	changed, _ := shard.Parse(name)
	known.digest = ""
	known.holders = slices.DeleteFunc(slices.Clone(known.holders), func(h worker.Holder) bool { return h.Lock == changed })
	for _, h := range s.holdersOf(&rep) {
		if h.Lock == changed { // a vacant n/1 yields n/10
			known.holders = append(known.holders, h)
		}
	}
	return known, nil
}

// readList reads a whole list, unless its digest is unchanged.
func (s *Shards) readList(ctx context.Context, known holderList, largeGroup bool) (holderList, error) {
	req := &coorddv1.LockListRequest{Prefix: known.prefix, Cluster: s.c.clusterID(), UnlessDigest: known.digest}
	list := holderList{prefix: known.prefix}
	for {
		rep, err := s.readPage(ctx, req, largeGroup)
		switch {
		case known.digest != "" && codeOf(err) == coorddv1.CodeBadRequest: // the cluster was rolled back
			return s.readList(ctx, holderList{prefix: known.prefix}, largeGroup)
		case err != nil:
			return holderList{}, err
		case !largeGroup && rep.GetNextPageToken() != "": // the leader rejects a follower's token
			return s.readList(ctx, known, true)
		}
		if req.PageToken == "" {
			list.index = rep.GetIndex()
			list.digest = rep.GetDigest()
		}
		if known.digest != "" && known.digest == list.digest {
			list.holders = known.holders
			return list, nil
		}
		list.holders = append(list.holders, s.holdersOf(rep)...)
		req.PageToken = rep.GetNextPageToken()
		if req.PageToken == "" {
			return list, nil
		}
	}
}

func (s *Shards) readPage(
	ctx context.Context, req *coorddv1.LockListRequest, largeGroup bool,
) (*coorddv1.LockListReply, error) {
	rep := new(coorddv1.LockListReply)
	if !largeGroup {
		req.PageSize = shortList
		_, err := s.c.request(ctx, s.c.cfg, verb.LockList, "", req, rep)
		return rep, err
	}
	req.PageSize = listPage
	options := requestOptions{
		subject:      s.c.cfg.subject(verb.LockList, ""),
		limit:        longListTimeout + s.c.cfg.timeout,
		firstTimeout: longListTimeout,
	}
	_, err := s.c.roundTrip(ctx, options, req, rep)
	return rep, err
}

func (s *Shards) holdersOf(rep *coorddv1.LockListReply) []worker.Holder {
	holders := make([]worker.Holder, 0, len(rep.GetLocks()))
	for _, l := range shardLocksOf(rep).of(s.group) {
		if l.holder == nil {
			continue
		}
		h := worker.Holder{Lock: l.Lock, Owner: l.holder.GetOwner(), Session: l.holder.GetSession(),
			Fence: l.holder.GetFence(), Metadata: l.holder.GetMetadata(), Since: time.Duration(l.holder.GetSince())}
		if left := l.holder.GetExpiresIn().AsDuration(); left > 0 {
			h.Expires = l.readAt + left
		}
		holders = append(holders, h)
	}
	return holders
}
