package handler

import (
	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func init() {
	bindScan(verb.ShardList, readShardGroups)
	bindScan(verb.ShardGet, readShardGroup)
}

// shardEnvelopeBytes covers the parts of a response that do not grow with the group.
const shardEnvelopeBytes = 4096

func checkShardGroup(name string) *coorddv1.Error {
	return checkFailure(machine.CodeBadName, machine.CheckShardGroup(name))
}

func readShardGroup(
	op operation, v machine.Reader, r *coorddv1.ShardGetRequest,
) (*coorddv1.ShardGetReply, *coorddv1.Error) {
	if bad := checkShardGroup(r.Group); bad != nil {
		return nil, bad
	}
	g := shard.Group(r.Group)
	status := v.ShardStatus(op.ns, g, op.now)
	record, recorded := v.ShardRecord(op.ns, g)
	m := &coorddv1.ShardGetReply{
		Index:     v.Index(),
		Group:     groupMessage(g, &status.Summary),
		Now:       op.now,
		Recording: recorded,
	}
	addOwners(m, &status)
	// In JSON, a shard takes up to 13 bytes.
	bytesLeft := op.node.MaxResponseBytes() - shardEnvelopeBytes - 13*len(m.Owners)
	bytesLeft = fitWorkers(m.Workers, bytesLeft)
	m.Entries = entryMessages(record.Entries, bytesLeft)
	return m, nil
}

func addOwners(m *coorddv1.ShardGetReply, status *shard.Status) {
	index := map[*shard.WorkerStatus]int32{nil: -1}
	for i, w := range status.Workers {
		index[w] = int32(i)
		m.Workers = append(m.Workers, &coorddv1.ShardWorker{
			Name:         w.Name,
			Session:      w.Session,
			Shards:       uint32(w.Shards),
			Leaving:      w.Leaving,
			Metadata:     w.Metadata,
			Absent:       w.Absent,
			Unresponsive: w.Unresponsive,
			CrashLooping: w.CrashLooping,
		})
	}
	m.Owners = make([]int32, len(status.Shards))
	for number, s := range status.Shards {
		m.Owners[number] = index[s.Owner]
		if s.Moving {
			m.Moving = append(m.Moving, uint32(number))
		}
		if s.Stuck && s.Owner != nil {
			m.Stuck = append(m.Stuck, uint32(number))
		}
	}
}

// fitWorkers drops all metadata if the workers exceed bytesLeft, and returns the remaining bytes.
func fitWorkers(workers []*coorddv1.ShardWorker, bytesLeft int) int {
	metadataBytes := 0
	for _, w := range workers {
		bytesLeft -= 160 + escapedBytes(w.Name) // field names and numbers in JSON
		for key, value := range w.Metadata {
			metadataBytes += 8 + escapedBytes(key) + escapedBytes(value)
		}
	}
	if metadataBytes <= bytesLeft {
		return bytesLeft - metadataBytes
	}
	for _, w := range workers {
		w.Metadata = nil
	}
	return bytesLeft
}

func readShardGroups(
	op operation, v machine.Reader, r *coorddv1.ShardListRequest,
) (*coorddv1.ShardListReply, *coorddv1.Error) {
	p, search, bad := op.searchPage(r.Prefix, r.Contains, r.PageSize, r.PageToken)
	if bad != nil {
		return nil, bad
	}
	var groups []machine.ShardGroupInfo
	reader := machine.ShardReader{View: v, Namespace: op.ns, Now: op.now}
	stoppedAt := reader.Scan(p.prefix, p.after, search, maxScannedLocks, func(g machine.ShardGroupInfo) bool {
		if !r.Unhealthy || g.Health == shard.Degraded || g.Health == shard.Down {
			groups = append(groups, g)
		}
		return len(groups) <= p.size
	})
	m := &coorddv1.ShardListReply{Index: v.Index()}
	m.Groups, m.NextPageToken = paginate(&p, groups,
		func(g *machine.ShardGroupInfo) *coorddv1.ShardGroup { return groupMessage(g.Name, &g.Summary) },
		func(g *machine.ShardGroupInfo) string { return g.Name.Prefix() })
	if m.NextPageToken == "" && stoppedAt != "" {
		m.NextPageToken = p.token(stoppedAt)
	}
	return m, nil
}

func groupMessage(g shard.Group, s *shard.Summary) *coorddv1.ShardGroup {
	return &coorddv1.ShardGroup{
		Name:          string(g),
		State:         coorddv1.ShardGroup_State(s.Health),
		Count:         uint32(s.Count),
		RecordedCount: uint32(s.RecordedCount),
		Workers:       uint32(s.Members),
		Broken:        uint32(s.Broken),
		Crashes:       uint32(s.Crashes),
		Unowned:       uint32(s.Unowned),
		Moving:        uint32(s.Moving),
		Stuck:         uint32(s.Stuck),
		Failing:       uint32(s.Failing),
		Stalled:       uint32(s.Stalled),
	}
}

// shardTotals counts a namespace's groups that are not ok, and returns nil if there are none.
func shardTotals(groups []machine.ShardGroupInfo) *coorddv1.ShardTotals {
	m := new(coorddv1.ShardTotals)
	for _, g := range groups {
		switch g.Health {
		case shard.Degraded:
			m.Degraded++
		case shard.Down:
			m.Down++
		case shard.Stopped:
			m.Stopped++
		}
	}
	if m.Degraded+m.Down+m.Stopped == 0 {
		return nil
	}
	return m
}
