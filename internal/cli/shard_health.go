package cli

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coordd/coordd/pkg/client"
)

// shardStatePrefix begins the first line of `shard ls`. Scripts search for a line that starts with
// "state: " and read its second field, or skip two lines and read the rest as workers.
func shardStatePrefix(info client.ShardsInfo) string {
	if info.State == "" {
		return ""
	}
	return fmt.Sprintf("state: %s - ", info.State)
}

// isShardGroupHealthy reports whether all shards run and no worker is unhealthy. Such a group can
// still have a record of past crashes.
func isShardGroupHealthy(info client.ShardsInfo) bool {
	return info.State == client.ShardsOK && len(unhealthyWorkerRows(info)) == 0
}

// shardHealthText describes a group's unhealthy workers, errors and crashes. The text follows the
// other output of `shard ls`, whose line numbers scripts may depend on.
func shardHealthText(info client.ShardsInfo) string {
	if info.State == "" {
		return ""
	}
	var b strings.Builder
	if len(info.Workers) == 0 {
		fmt.Fprintf(&b, "recorded count: %d\n", info.RecordedCount)
	}
	if text := affectedShardsText(info); text != "" {
		b.WriteString("\n" + text)
	}
	writeShortTable(&b, []string{"HEALTH", "WORKER", "FAILING"}, unhealthyWorkerRows(info))
	writeShortTable(&b, []string{"SHARD", "WORKER", "ERROR"}, shardErrorRows(info))
	writeShortTable(&b, []string{"CRASHED", "WORKER"}, shardCrashRows(info))
	return b.String()
}

// affectedShardsText describes the failing and the stalled shards.
func affectedShardsText(info client.ShardsInfo) string {
	var b strings.Builder
	if info.Failing > 0 {
		fmt.Fprintf(&b, "failing: %s\n", countText(uint64(info.Failing), "shard", "shards"))
	}
	var stalled []int
	for _, s := range info.Shards {
		if s.Stalled {
			stalled = append(stalled, s.Shard)
		}
	}
	if len(stalled) > 0 {
		fmt.Fprintf(&b, "stalled shards: %s\n", shardRanges(stalled))
	}
	return b.String()
}

// writeShortTable writes the first rows of a table, or nothing if the table is empty.
func writeShortTable(b *strings.Builder, header []string, rows [][]string) {
	const maxRows = 10
	if len(rows) == 0 {
		return
	}
	b.WriteByte('\n')
	_ = table(b, header, rows[:min(len(rows), maxRows)]) // writes to a Builder cannot fail
	if omitted := len(rows) - maxRows; omitted > 0 {
		fmt.Fprintf(b, "and %d more; use -o json to list them\n", omitted)
	}
}

// liveShardReports returns the report of each running worker, by name. The oldest report of a name
// belongs to the member, because a replacement waits for its predecessor.
func liveShardReports(info client.ShardsInfo) map[string]client.ShardReport {
	reports := make(map[string]client.ShardReport)
	for _, r := range slices.Backward(info.Reports) {
		if !r.Crashed {
			reports[r.Worker] = r
		}
	}
	return reports
}

func unhealthyWorkerRows(info client.ShardsInfo) (rows [][]string) {
	reports := liveShardReports(info)
	for _, w := range info.Workers {
		report := reports[w.Name]
		var health string
		switch {
		case w.Unresponsive:
			health = "unresponsive"
		case w.CrashLooping:
			health = "crash-looping"
		case report.Broken:
			health = "broken"
		case report.Failing > 0:
			health = "failing"
		default:
			continue
		}
		rows = append(rows, []string{health, columnText(w.Name), strconv.Itoa(report.Failing)})
	}
	return rows
}

// shardErrorRows lists current errors first, then those that made a worker hand over its shards.
func shardErrorRows(info client.ShardsInfo) [][]string {
	var current, past [][]string
	for _, r := range info.Reports {
		if r.Crashed {
			continue
		}
		for _, f := range r.Failures {
			row := []string{strconv.Itoa(f.Shard), columnText(r.Worker), columnText(f.Error)}
			if r.Phase == client.ShardWaiting {
				past = append(past, row)
			} else {
				current = append(current, row)
			}
		}
	}
	return append(current, past...)
}

// shardCrashRows lists the crashes, newest first.
func shardCrashRows(info client.ShardsInfo) (rows [][]string) {
	newestFirst := func(a, b client.ShardReport) int { return b.CrashedAt.Compare(a.CrashedAt) }
	for _, r := range slices.SortedStableFunc(slices.Values(info.Reports), newestFirst) {
		if !r.Crashed {
			continue
		}
		row := []string{"", columnText(r.Worker)}
		if !r.CrashedAt.IsZero() {
			row[0] = r.CrashedAt.Local().Format(time.RFC3339)
		}
		rows = append(rows, row)
	}
	return rows
}

type shardHealthDocument struct {
	State         client.ShardsState    `json:"state"`
	RecordedCount int                   `json:"recorded_count"`
	Failing       int                   `json:"failing"`
	Reports       []shardReportDocument `json:"reports"`
}

type shardReportDocument struct {
	Worker    string                 `json:"worker"`
	Origin    string                 `json:"origin"`
	Phase     client.ShardPhase      `json:"phase"`
	Drain     string                 `json:"drain"`
	Broken    bool                   `json:"broken"`
	Failing   int                    `json:"failing"`
	Failures  []shardFailureDocument `json:"failures"`
	Crashed   bool                   `json:"crashed"`
	CrashTime *time.Time             `json:"crash_time"`
}

type shardFailureDocument struct {
	Shard int    `json:"shard"`
	Error string `json:"error"`
}

func newShardHealthDocument(info client.ShardsInfo) shardHealthDocument {
	doc := shardHealthDocument{info.State, info.RecordedCount, info.Failing, []shardReportDocument{}}
	for _, r := range info.Reports {
		report := shardReportDocument{Worker: r.Worker, Origin: r.Origin, Phase: r.Phase, Drain: jsonSeconds(r.Drain),
			Broken: r.Broken, Failing: r.Failing, Failures: []shardFailureDocument{}, Crashed: r.Crashed}
		for _, f := range r.Failures {
			report.Failures = append(report.Failures, shardFailureDocument(f))
		}
		if !r.CrashedAt.IsZero() {
			report.CrashTime = new(r.CrashedAt.UTC())
		}
		doc.Reports = append(doc.Reports, report)
	}
	return doc
}
