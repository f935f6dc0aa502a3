package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/shard/worker"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	// shortList is the number of locks that all workers of a group can list at once without a backlog.
	shortList = 100

	// patientTimeout is the attempt timeout in a larger group. The leader executes every attempt, so
	// earlier retries would multiply its backlog until no response arrived in time. The leader rejects
	// a read that has waited for 5 s.
	patientTimeout = 6 * time.Second
	patientLimit   = time.Minute
	// promptResponse is the time in which a leader without a backlog responds to an attempt.
	promptResponse = time.Second

	// joinPatience is the time after which a joining worker assumes that a crowd delays its list.
	joinPatience = 600 * time.Millisecond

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
	reader := &listReader{Shards: d.Shards, joining: !a.Poll, patient: d.largeGroup}
	send := func(ctx context.Context, result *worker.Result) error {
		return d.retryThroughOutages(ctx, func(ctx context.Context) error {
			current, err := reader.refresh(ctx, list)
			if err != nil {
				return fmt.Errorf("failed to list locks: %w", err)
			}
			list = current
			result.Holders = current.holders
			result.Prompt = reader.slowest < promptResponse
			return nil
		})
	}
	d.request(a.ID, send, func() {
		d.lastList = list
		d.largeGroup = d.largeGroup || len(list.holders) > shortList
	})
}

// listReader sends the requests for one worker.List.
type listReader struct {
	*Shards
	joining bool // the size of the group may be unknown
	patient bool // the requests may wait behind those of many workers

	slowest time.Duration // of the patient attempts that succeeded
}

// refresh reads only the changed locks of a long list, if the leader's history names them. Otherwise
// each join would make n workers read n slots.
func (r *listReader) refresh(ctx context.Context, known holderList) (holderList, error) {
	if len(known.holders) <= shortList {
		return r.readAll(ctx, known)
	}
	req := &coorddv1.LockChangesRequest{
		Prefix:     known.prefix,
		AfterIndex: known.index,
		PageSize:   maxListUpdates,
		Cluster:    r.c.clusterID(),
	}
	var rep coorddv1.LockChangesReply
	if err := r.send(ctx, verb.LockChanges, req, &rep); err != nil && !permissionDenied(err) {
		return holderList{}, err
	}
	if !rep.GetComplete() || rep.GetMore() {
		return r.readAll(ctx, known)
	}
	var names []string
	for _, t := range rep.GetChanges() {
		names = append(names, t.GetName())
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if err := r.update(ctx, &known, name); err != nil {
			return holderList{}, err
		}
	}
	known.index = rep.GetIndex()
	return known, nil
}

// update reads one lock of a list again, because a transition lacks the holder's metadata.
func (r *listReader) update(ctx context.Context, list *holderList, name string) error {
	req := &coorddv1.LockListRequest{Prefix: name, PageSize: 1, Cluster: r.c.clusterID()}
	var rep coorddv1.LockListReply
	if err := r.send(ctx, verb.LockList, req, &rep); err != nil {
		return err
	}
	changed, _ := shard.Parse(name)
	list.digest = ""
	list.holders = slices.DeleteFunc(slices.Clone(list.holders), func(h worker.Holder) bool { return h.Lock == changed })
	for _, h := range r.holdersOf(&rep) {
		if h.Lock == changed { // a vacant n/1 yields n/10
			list.holders = append(list.holders, h)
		}
	}
	return nil
}

// readAll reads a whole list, unless its digest is unchanged.
func (r *listReader) readAll(ctx context.Context, known holderList) (holderList, error) {
	req := &coorddv1.LockListRequest{
		Prefix:       known.prefix,
		PageSize:     shortList,
		Cluster:      r.c.clusterID(),
		UnlessDigest: known.digest,
	}
	if r.patient {
		req.PageSize = listPage
	}
	list := holderList{prefix: known.prefix}
	for {
		var rep coorddv1.LockListReply
		err := r.send(ctx, verb.LockList, req, &rep)
		switch {
		case known.digest != "" && codeOf(err) == coorddv1.CodeBadRequest: // the cluster was rolled back
			return r.readAll(ctx, holderList{prefix: known.prefix})
		case !r.patient && (rep.GetNextPageToken() != "" || r.joining && errors.Is(err, ErrTimeout)):
			r.patient = true
			return r.readAll(ctx, known) // from the beginning, because a released leader rejects a follower's token
		case err != nil:
			return holderList{}, err
		}
		if req.PageToken == "" {
			list.index = rep.GetIndex()
			list.digest = rep.GetDigest()
		}
		if known.digest != "" && known.digest == list.digest {
			list.holders = known.holders
			return list, nil
		}
		list.holders = append(list.holders, r.holdersOf(&rep)...)
		req.PageToken = rep.GetNextPageToken()
		if req.PageToken == "" {
			return list, nil
		}
	}
}

func (r *listReader) send(ctx context.Context, v *verb.Spec, req, rep proto.Message) error {
	cfg := r.c.cfg
	if err := r.c.resolve(ctx, &cfg); err != nil {
		return err
	}
	if r.patient {
		options := requestOptions{subject: cfg.subject(v, ""), limit: patientLimit, firstTimeout: patientTimeout}
		sent, err := r.c.roundTrip(ctx, options, req, rep)
		if err == nil {
			r.slowest = max(r.slowest, r.c.clock.Now().Mono-sent.Mono)
		}
		return err
	}
	if r.joining {
		cfg.timeout = min(cfg.timeout, joinPatience)
	}
	_, err := r.c.request(ctx, cfg, v, "", req, rep)
	return err
}

func (r *listReader) holdersOf(rep *coorddv1.LockListReply) []worker.Holder {
	holders := make([]worker.Holder, 0, len(rep.GetLocks()))
	for _, l := range shardLocksOf(rep).of(r.group) {
		if l.holder == nil {
			continue
		}
		h := worker.Holder{Lock: l.Lock, Owner: l.holder.GetOwner(), Session: l.holder.GetSession(),
			Fence: l.holder.GetFence(), Metadata: l.holder.GetMetadata(), Since: time.Duration(l.holder.GetSince())}
		if left := l.holder.GetExpiresIn().AsDuration(); left > 0 {
			h.Expires = l.readAt + left
		}
		// Most slots have equal metadata, whose maps would take most of a list's memory.
		if n := len(holders); n > 0 && maps.Equal(h.Metadata, holders[n-1].Metadata) {
			h.Metadata = holders[n-1].Metadata
		}
		holders = append(holders, h)
	}
	return holders
}
