package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/pkg/client"
)

func shardListCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "ls [NAME]",
		Aliases:           []string{"list"},
		Short:             "List the groups, or show the workers, shards and health of one group",
		Args:              atMost(1),
		ValidArgsFunction: c.completeNames(shardGroupNames),
		Long: "Without NAME, list all groups and their states.\n\n" +
			"With NAME, show the group's state and its workers with their shards, then the\n" +
			"unowned shards, stuck handovers, unhealthy workers, errors and crashes. The past\n" +
			"crashes of a healthy group go to stderr. Long lists are shortened; --all prints\n" +
			"one row for each shard instead. JSON and YAML output is not shortened. The exit\n" +
			"code is 0 in every state, and for an unknown name.\n\n" +
			"States of a group:\n" +
			"  OK        every shard runs\n" +
			"  DEGRADED  shards are failing, stuck or unowned\n" +
			"  DOWN      the last worker crashed\n" +
			"  STOPPED   the last worker exited cleanly\n\n" +
			"States of a shard:\n" +
			"  owned    the shard has an owner, and no worker waits for it\n" +
			"  unowned  the shard has no owner\n" +
			"  moving   the assigned worker waits for the owner to release the shard\n" +
			"  stuck    a worker has waited for 5 s plus the owner's --drain, because the\n" +
			"           owner's canceled call has not returned",
		Example: "  coordd shard ls\n  coordd shard ls orders\n\n" +
			"  # Print the owner and fencing token of shard 7\n" +
			"  coordd shard ls orders --all | awk '$1 == 7 {print $3, $4}'",
	}
	all := cmd.Flags().Bool("all", false, "print one row for each shard")
	commandLineOnly(cmd.Flags(), "all")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			if *all {
				return usagef("--all requires the name of a group")
			}
			return c.withClient(cmd, func(cl *client.Client) error { return c.listShardGroups(cmd, cl) })
		}
		if err := checkName("group", args[0]); err != nil {
			return err
		}
		return c.withClient(cmd, func(cl *client.Client) error {
			info, err := cl.ShardsInfo(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			c.listedNothing = len(info.Workers) == 0 && info.RecordedCount == 0
			switch out := cmd.OutOrStdout(); {
			case *c.format != outputText:
				return writeShardsDocument(out, *c.format, info)
			case *all:
				return shardTable(out, info.Shards)
			default:
				return printShardSummary(out, cmd.ErrOrStderr(), info)
			}
		})
	}
	return cmd
}

// listShardGroups prints all groups of the namespace.
func (c *clientFlags) listShardGroups(cmd *cobra.Command, cl *client.Client) error {
	type groupDocument struct {
		Name          string             `json:"name"`
		State         client.ShardsState `json:"state"`
		Count         int                `json:"count"`
		RecordedCount int                `json:"recorded_count"`
		Workers       int                `json:"workers"`
		Unowned       int                `json:"unowned"`
		Moving        int                `json:"moving"`
		Stuck         int                `json:"stuck"`
		Failing       int                `json:"failing"`
		Stalled       int                `json:"stalled"`
		Broken        int                `json:"broken"`
		Crashes       int                `json:"crashes"`
	}
	groups := []groupDocument{}
	for g, err := range cl.ListShards(cmd.Context(), "") {
		if err != nil {
			return err
		}
		groups = append(groups, groupDocument{g.Name, g.State, g.Count, g.RecordedCount, g.Workers,
			g.Unowned, g.Moving, g.Stuck, g.Failing, g.Stalled, g.Broken, g.Crashes})
	}
	c.listedNothing = len(groups) == 0
	if *c.format != outputText {
		doc, err := json.Marshal(map[string]any{"groups": groups})
		if err != nil {
			return err
		}
		return writeDocument(cmd.OutOrStdout(), *c.format, doc)
	}
	var rows [][]string
	for _, g := range groups {
		count := cmp.Or(g.Count, g.RecordedCount)
		if g.Workers == 0 {
			g.Unowned = count
		}
		row := []string{columnText(g.Name), string(g.State)}
		for _, n := range []int{count, g.Workers, g.Unowned, g.Moving, g.Stuck, g.Failing, g.Stalled, g.Broken} {
			row = append(row, strconv.Itoa(n))
		}
		rows = append(rows, row)
	}
	header := []string{"NAME", "STATE", "SHARDS", "WORKERS", "UNOWNED", "MOVING", "STUCK", "FAILING", "STALLED", "BROKEN"}
	return table(cmd.OutOrStdout(), header, rows)
}

func shardState(s client.ShardInfo) string {
	switch {
	case s.Owner == "":
		return "unowned"
	case s.Stuck:
		return "stuck"
	case s.Handover > 0:
		return "moving"
	}
	return "owned"
}

func shardTable(out io.Writer, shards []client.ShardInfo) error {
	var rows [][]string
	for _, s := range shards {
		row := []string{strconv.Itoa(s.Shard), shardState(s), columnText(s.Owner), "", columnText(s.Assigned), ""}
		if s.Owner != "" {
			row[3] = strconv.FormatUint(s.Fence, 10)
		}
		if s.Handover > 0 {
			row[5] = seconds(s.Handover)
		}
		rows = append(rows, row)
	}
	return table(out, []string{"SHARD", "STATE", "OWNER", "FENCE", "ASSIGNED", "WAITING"}, rows)
}

// printShardSummary prints a group in a form whose length does not depend on the number of shards.
func printShardSummary(out, errOut io.Writer, info client.ShardsInfo) error {
	const stuckRows = 10
	if len(info.Workers) == 0 {
		_, err := fmt.Fprintf(out, "%sgroup %q has no workers\n%s", shardStatePrefix(info), info.Name, shardHealthText(info))
		return err
	}
	byOwner, byState := make(map[string][]int), make(map[string][]client.ShardInfo)
	for _, s := range info.Shards {
		byOwner[s.Owner] = append(byOwner[s.Owner], s.Shard)
		byState[shardState(s)] = append(byState[shardState(s)], s)
	}
	unowned, stuck := byOwner[""], byState["stuck"]
	delete(byOwner, "")
	var rows [][]string
	addRow := func(name, state string, metadata map[string]string) {
		rows = append(rows, []string{columnText(name), state, strconv.Itoa(len(byOwner[name])),
			shardRanges(byOwner[name]), metadataText(metadata)})
		delete(byOwner, name)
	}
	reports := liveShardReports(info)
	for _, w := range info.Workers {
		state := "active"
		if w.Leaving {
			state = "leaving"
		} else if reports[w.Name].Phase == client.ShardWaiting {
			state = "waiting"
		}
		addRow(w.Name, state, w.Metadata)
	}
	for _, name := range slices.Sorted(maps.Keys(byOwner)) { // owners that are no longer members
		addRow(name, "absent", nil)
	}

	var b bytes.Buffer // writes to a Buffer cannot fail
	b.WriteString(shardStatePrefix(info))
	fmt.Fprintf(&b, "group %q has %s and %s: %d unowned, %d moving, %d stuck\n",
		info.Name, countText(uint64(info.Count), "shard", "shards"),
		countText(uint64(len(info.Workers)), "worker", "workers"), len(unowned), len(byState["moving"]), len(stuck))
	_ = table(&b, []string{"WORKER", "STATE", "OWNS", "SHARDS", "METADATA"}, rows)
	if len(unowned) > 0 {
		fmt.Fprintf(&b, "\nunowned shards: %s\n", shardRanges(unowned))
		if slices.ContainsFunc(byState["unowned"], func(s client.ShardInfo) bool { return s.Assigned == "" }) {
			b.WriteString("for shards without an assigned worker, add workers or raise --max-shards\n")
		} else {
			b.WriteString("if they stay unowned, check the log of the assigned worker (see --all)\n")
		}
	}
	if len(stuck) > 0 {
		b.WriteString("\nstuck handovers; stop the owner, or force-release the shard's lock:\n")
		_ = shardTable(&b, stuck[:min(len(stuck), stuckRows)])
		if omitted := len(stuck) - stuckRows; omitted > 0 {
			fmt.Fprintf(&b, "and %d more; use --all to list them\n", omitted)
		}
	}
	if _, err := out.Write(b.Bytes()); err != nil {
		return err
	}
	details := shardHealthText(info)
	if isShardGroupHealthy(info) {
		// The record keeps a crash for days, and scripts would read its row as a worker.
		fmt.Fprint(errOut, details)
		return nil
	}
	_, err := io.WriteString(out, details)
	return err
}

// shardRanges formats ascending shard numbers as in "0-3,7". A long list ends with "...".
func shardRanges(shards []int) string {
	const width = 40
	var b strings.Builder
	for i := 0; i < len(shards); i++ {
		if i > 0 {
			b.WriteByte(',')
		}
		if b.Len() > width {
			return b.String() + "..."
		}
		first := i
		for i+1 < len(shards) && shards[i+1] == shards[i]+1 {
			i++
		}
		b.WriteString(strconv.Itoa(shards[first]))
		if i > first {
			fmt.Fprintf(&b, "-%d", shards[i])
		}
	}
	return b.String()
}

// writeShardsDocument follows the protocol's JSON conventions: every field is present, and 64-bit
// integers and durations are strings.
func writeShardsDocument(out io.Writer, format outputFormat, info client.ShardsInfo) error {
	type workerDocument struct {
		Name     string            `json:"name"`
		Shards   int               `json:"shards"`
		Leaving  bool              `json:"leaving"`
		Metadata map[string]string `json:"metadata"`

		Unresponsive bool `json:"unresponsive"`
		CrashLooping bool `json:"crash_looping"`
	}
	type shardDocument struct {
		Shard    int    `json:"shard"`
		State    string `json:"state"`
		Owner    string `json:"owner"`
		Fence    uint64 `json:"fence,string"`
		Assigned string `json:"assigned"`
		Waiting  string `json:"waiting"`
		Stalled  bool   `json:"stalled"`
	}
	doc := struct {
		Name    string           `json:"name"`
		Count   int              `json:"count"`
		Workers []workerDocument `json:"workers"`
		Shards  []shardDocument  `json:"shards"`
		shardHealthDocument
	}{info.Name, info.Count, []workerDocument{}, []shardDocument{}, newShardHealthDocument(info)}
	for _, w := range info.Workers {
		metadata := make(map[string]string)
		maps.Copy(metadata, w.Metadata)
		doc.Workers = append(doc.Workers,
			workerDocument{w.Name, w.Shards, w.Leaving, metadata, w.Unresponsive, w.CrashLooping})
	}
	for _, s := range info.Shards {
		doc.Shards = append(doc.Shards,
			shardDocument{s.Shard, shardState(s), s.Owner, s.Fence, s.Assigned, jsonSeconds(s.Handover), s.Stalled})
	}
	b, err := json.Marshal(doc)
	if err != nil {
		return err
	}
	return writeDocument(out, format, b)
}

func jsonSeconds(d time.Duration) string {
	return strconv.FormatFloat(float64(d.Milliseconds())/1000, 'f', -1, 64) + "s"
}
