package client

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// ShardsState is the state of a shard group. The state is empty if the group has neither workers nor
// a record.
type ShardsState string

// States of a shard group.
const (
	ShardsOK       ShardsState = "OK"
	ShardsDegraded ShardsState = "DEGRADED" // shards are unowned, stuck, failing or stalled
	ShardsDown     ShardsState = "DOWN"     // the last worker crashed
	ShardsStopped  ShardsState = "STOPPED"  // the last worker exited cleanly
)

// ShardPhase is the stage of a worker's membership.
type ShardPhase string

// Phases of a worker.
const (
	ShardWaiting ShardPhase = "WAITING" // the worker accepts no shards at present
	ShardActive  ShardPhase = "ACTIVE"
	ShardLeaving ShardPhase = "LEAVING"
)

// ShardReport is the latest report of a running or crashed worker.
type ShardReport struct {
	Worker    string
	Origin    string // identifies the worker across restarts
	Phase     ShardPhase
	Drain     time.Duration
	Broken    bool           // most of the worker's shards are failing
	Failing   int            // number of failing shards
	Failures  []ShardFailure // at most eight examples
	Crashed   bool           // the worker's session ended without a clean exit
	CrashedAt time.Time      // on the leader's clock
}

// ShardFailure is the latest error of a failing shard.
type ShardFailure struct {
	Shard int
	Error string // at most 128 bytes
}

// ShardsSummary counts the workers and shards of a group. See [ShardsInfo] for the terms.
type ShardsSummary struct {
	Name          string
	State         ShardsState
	Count         int // 0 if the group has no workers
	RecordedCount int

	Workers int
	Broken  int // workers that report most of their shards as failing
	Crashes int // in the last 30 minutes

	Unowned, Moving, Stuck, Failing, Stalled int // numbers of shards
}

// ListShards yields the shard groups whose names start with prefix, including recorded groups
// without workers. The order is by name followed by a slash. ListShards pages like
// [Client.ListLocks].
func (c *Client) ListShards(ctx context.Context, prefix string) iter.Seq2[ShardsSummary, error] {
	return pages(func(token string) ([]ShardsSummary, string, error) {
		groups, next, err := c.shardsPage(ctx, prefix, token)
		if err != nil {
			return nil, "", fmt.Errorf("failed to list shard groups: %w", err)
		}
		return groups, next, nil
	}, func(s ShardsSummary) ShardsSummary { return s })
}

func (c *Client) shardsPage(ctx context.Context, prefix, token string) ([]ShardsSummary, string, error) {
	if token == "" {
		supported, err := c.supportsShardRecords(ctx, verb.ProbeKey)
		if err != nil {
			return nil, "", err
		}
		if !supported {
			groups, err := c.shardsFromLocks(ctx, prefix)
			return groups, "", err
		}
	}
	var rep coorddv1.ShardListReply
	req := &coorddv1.ShardListRequest{Prefix: prefix, PageSize: listPage, PageToken: token, Cluster: c.clusterID()}
	_, err := c.request(ctx, c.cfg, verb.ShardList, "", req, &rep)
	if token == "" && permissionDenied(err) { // the user's permissions may predate the verb
		groups, err := c.shardsFromLocks(ctx, prefix)
		return groups, "", err
	}
	var groups []ShardsSummary
	for _, g := range rep.GetGroups() {
		groups = append(groups, shardsSummaryOf(g))
	}
	return groups, rep.GetNextPageToken(), err
}

// shardsFromLocks lists the groups that have workers, without their records.
func (c *Client) shardsFromLocks(ctx context.Context, prefix string) (groups []ShardsSummary, err error) {
	all, _, err := c.listShardLocks(ctx, shard.Root+prefix)
	if err != nil {
		return nil, err
	}
	byGroup := map[string]shardLocks{}
	for _, l := range all {
		byGroup[l.Group.Prefix()] = append(byGroup[l.Group.Prefix()], l)
	}
	for _, key := range slices.Sorted(maps.Keys(byGroup)) {
		name := string(byGroup[key][0].Group)
		s := byGroup[key].status(nil)
		if s.Members > 0 && strings.HasPrefix(name, prefix) {
			groups = append(groups, ShardsSummary{
				Name: name, State: shardsStateOf(coorddv1.ShardGroup_State(s.Health)), Count: s.Count,
				Workers: s.Members, Unowned: s.Unowned, Moving: s.Moving, Stuck: s.Stuck,
			})
		}
	}
	return groups, nil
}

// ForgetShards deletes the record of a shard group, which clears its alerts, count and crashes, and
// reports whether the group had a record. The error has code LOCKED if the group has workers.
func (c *Client) ForgetShards(ctx context.Context, name string) (bool, error) {
	if err := checkShardGroup(shard.Group(name)); err != nil {
		return false, err
	}
	supported, err := c.supportsShardRecords(ctx, shard.Group(name))
	if err != nil {
		return false, fmt.Errorf("failed to forget shard group %q: %w", name, err)
	}
	if !supported {
		return false, localError(coorddv1.CodeBadRequest,
			"the cluster does not support records of shard groups %s", verb.UntilFinished)
	}
	var rep coorddv1.ShardForgetReply
	err = c.Operator().Execute(ctx, verb.ShardForget.Name, "", &coorddv1.ShardForgetRequest{Group: name}, &rep)
	if err != nil {
		return false, fmt.Errorf("failed to forget shard group %q: %w", name, err)
	}
	return rep.GetDeleted(), nil
}

// supportsShardRecords reports whether all members support shard.report and shard.forget. An older
// leader does not subscribe to these verbs, which is indistinguishable from an outage.
func (c *Client) supportsShardRecords(ctx context.Context, g shard.Group) (bool, error) {
	if c.hasVerb(verb.ShardReport) {
		return true, nil
	}
	var rep coorddv1.LockListReply
	req := &coorddv1.LockListRequest{Prefix: g.Name(shard.Slot, ""), PageSize: 1, Cluster: c.clusterID()}
	_, err := c.request(ctx, c.cfg, verb.LockList, "", req, &rep)
	return rep.GetShardRecords(), err
}

// shardHealth reads a group with shard.get. The result is nil if the user may only read locks.
func (c *Client) shardHealth(ctx context.Context, g shard.Group) (*coorddv1.ShardGetReply, error) {
	var rep coorddv1.ShardGetReply
	req := &coorddv1.ShardGetRequest{Group: string(g), Cluster: c.clusterID()}
	_, err := c.request(ctx, c.cfg, verb.ShardGet, "", req, &rep)
	if permissionDenied(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("failed to read the record: %w", err)
	}
	return &rep, nil
}

// groupRecordOf returns the part of a record that shard.Describe needs.
func groupRecordOf(health *coorddv1.ShardGetReply) shard.Record {
	record := shard.Record{
		Count:   int(health.GetGroup().GetRecordedCount()),
		Crashed: health.GetGroup().GetState() == coorddv1.ShardGroup_DOWN,
	}
	for _, e := range health.GetEntries() {
		record.Entries = append(record.Entries, shard.Entry{
			Report: shard.Report{
				Worker:  e.GetWorker(),
				Origin:  e.GetOrigin(),
				Phase:   shard.Phase(e.GetPhase()),
				Drain:   e.GetDrain().AsDuration(),
				Broken:  e.GetBroken(),
				Failing: int(e.GetFailing()),
			},
			Session:   e.GetSession(),
			Since:     e.GetSince(),
			Crashed:   e.GetCrashed(),
			CrashedAt: e.GetCrashedAt(),
		})
	}
	return record
}

func shardsStateOf(state coorddv1.ShardGroup_State) ShardsState {
	if state == coorddv1.ShardGroup_STATE_UNSPECIFIED {
		return ""
	}
	return ShardsState(state.String())
}

func shardsSummaryOf(g *coorddv1.ShardGroup) ShardsSummary {
	return ShardsSummary{
		Name:          g.GetName(),
		State:         shardsStateOf(g.GetState()),
		Count:         int(g.GetCount()),
		RecordedCount: int(g.GetRecordedCount()),
		Workers:       int(g.GetWorkers()),
		Broken:        int(g.GetBroken()),
		Crashes:       int(g.GetCrashes()),
		Unowned:       int(g.GetUnowned()),
		Moving:        int(g.GetMoving()),
		Stuck:         int(g.GetStuck()),
		Failing:       int(g.GetFailing()),
		Stalled:       int(g.GetStalled()),
	}
}

func shardReportOf(e *coorddv1.ShardEntry) ShardReport {
	r := ShardReport{
		Worker:    e.GetWorker(),
		Origin:    e.GetOrigin(),
		Phase:     ShardPhase(e.GetPhase().String()),
		Drain:     e.GetDrain().AsDuration(),
		Broken:    e.GetBroken(),
		Failing:   int(e.GetFailing()),
		Crashed:   e.GetCrashed(),
		CrashedAt: timeOrZero(e.GetCrashTime()),
	}
	for _, f := range e.GetFailures() {
		r.Failures = append(r.Failures, ShardFailure{Shard: int(f.GetShard()), Error: f.GetError()})
	}
	return r
}
