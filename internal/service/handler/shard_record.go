package handler

import (
	"cmp"
	"strings"
	"unicode"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func init() {
	bindCommand(verb.ShardReport, machine.KindShardReport, buildShardReport, replyShardReport).withView()
	bindCommand(verb.ShardForget, machine.KindShardForget, buildShardForget, replyShardForget)
}

var shardPhases = map[coorddv1.ShardEntry_Phase]shard.Phase{
	coorddv1.ShardEntry_WAITING: shard.Waiting,
	coorddv1.ShardEntry_ACTIVE:  shard.Active,
	coorddv1.ShardEntry_LEAVING: shard.Leaving,
}

func buildShardReport(_ operation, r *coorddv1.ShardReportRequest) (machine.Body, *coorddv1.Error) {
	if bad := checkShardGroup(r.Group); bad != nil {
		return nil, bad
	}
	if r.Exit {
		return &machine.ShardReport{Group: r.Group, Exit: true}, nil
	}
	drain, bad := Duration("drain", r.Drain, 0)
	if bad != nil {
		return nil, bad
	}
	report := shard.Report{
		Count:   int(r.Count),
		Worker:  r.Worker,
		Origin:  cmp.Or(r.Origin, r.Worker),
		Phase:   shardPhases[r.Phase],
		Drain:   drain,
		Broken:  r.Broken,
		Failing: int(r.Failing),
	}
	for _, f := range r.Failures[:min(len(r.Failures), shard.MaxFailures)] {
		failure := shard.Failure{Shard: int(f.GetShard()), Error: failureText(f.GetError())}
		report.Failures = append(report.Failures, failure)
	}
	bad = cmp.Or(badRequestIf(machine.CheckShardReport(&report)),
		checkText("worker", r.Worker, machine.MaxOwnerBytes), checkText("origin", r.Origin, machine.MaxOwnerBytes))
	return &machine.ShardReport{Group: r.Group, Report: report}, bad
}

// failureText makes any error short and printable, so that no error text invalidates a report.
func failureText(text string) string {
	text = strings.ToValidUTF8(text[:min(len(text), shard.MaxErrorBytes)], "")
	return strings.Join(strings.FieldsFunc(text, unicode.IsControl), " ")
}

// replyShardReport reads the entries from the current state, which keeps the cached reply small.
func replyShardReport(op operation, r *machine.Reply) *coorddv1.ShardReportReply {
	m := &coorddv1.ShardReportReply{
		Index:     r.Index,
		Result:    coorddv1.ShardReportReply_Result(r.Shard.Result),
		Count:     uint32(r.Shard.Count),
		DecidedBy: r.Shard.DecidedBy,
		Now:       op.now,
	}
	if r.Shard.Result == machine.ShardWait {
		m.RetryAfter = durationOf(r.Shard.RetryAfter)
	}
	relevant := op.view.RelevantShardEntries(op.ns, shard.Group(r.Shard.Group), r.Shard.Session)
	m.Entries = entryMessages(relevant, op.node.MaxResponseBytes()-shardEnvelopeBytes)
	return m
}

// entryMessages converts the entries that fit in bytesLeft as JSON, and then the examples that fit.
func entryMessages(entries []shard.Entry, bytesLeft int) (messages []*coorddv1.ShardEntry) {
	for _, e := range entries {
		bytesLeft -= 300 + escapedBytes(e.Worker) + escapedBytes(e.Origin)
		if bytesLeft < 0 {
			return messages
		}
		m := &coorddv1.ShardEntry{
			Session:   e.Session,
			Worker:    e.Worker,
			Origin:    e.Origin,
			Phase:     coorddv1.ShardEntry_Phase(e.Phase),
			Drain:     durationOf(int64(e.Drain)),
			Broken:    e.Broken,
			Failing:   uint32(e.Failing),
			Since:     e.Since,
			Crashed:   e.Crashed,
			CrashedAt: e.CrashedAt,
		}
		if e.CrashWall != 0 {
			m.CrashTime = wallTime(e.CrashWall)
		}
		messages = append(messages, m)
	}
	for i, m := range messages {
		for _, f := range entries[i].Failures {
			bytesLeft -= 32 + escapedBytes(f.Error)
			if bytesLeft < 0 {
				return messages
			}
			m.Failures = append(m.Failures, &coorddv1.ShardFailure{Shard: uint32(f.Shard), Error: f.Error})
		}
	}
	return messages
}

func buildShardForget(_ operation, r *coorddv1.ShardForgetRequest) (machine.Body, *coorddv1.Error) {
	return &machine.ShardForget{Group: r.Group}, checkShardGroup(r.Group)
}

func replyShardForget(_ operation, r *machine.Reply) *coorddv1.ShardForgetReply {
	return &coorddv1.ShardForgetReply{Index: r.Index, Deleted: r.Lock.Entries > 0}
}
