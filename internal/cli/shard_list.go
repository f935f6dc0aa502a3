package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/pkg/client"
)

func shardListCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "ls NAME", Aliases: []string{"list"}, Short: "Show the workers of a group and the owners of its shards", Args: exactly(1),
		ValidArgsFunction: c.completeNames(shardGroupNames),
		Long: "Show the workers of a group with their shards, then the unowned shards and the\n" +
			"stuck handovers. Long lists are shortened; --all prints one row for each shard\n" +
			"instead. JSON and YAML output is always complete. A group exists only while it\n" +
			"has workers, so an unknown name is no error.\n\n" +
			"States of a shard:\n" +
			"  owned    the shard has an owner, and no worker waits for it\n" +
			"  unowned  the shard has no owner\n" +
			"  moving   the assigned worker waits for the owner to release the shard\n" +
			"  stuck    the assigned worker has waited for 5 s or more",
		Example: "  coordd shard ls orders\n\n" +
			"  # Print the owner and fencing token of shard 7\n" +
			"  coordd shard ls orders --all | awk '$1 == 7 {print $3, $4}'",
	}
	all := cmd.Flags().Bool("all", false, "print one row for each shard")
	forThisCall(cmd.Flags(), "all")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkName("group", args[0]); err != nil {
			return err
		}
		return c.connected(cmd, func(cl *client.Client) error {
			info, err := cl.ShardsInfo(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			switch out := cmd.OutOrStdout(); {
			case *c.format != outputText:
				return writeShardsDocument(out, *c.format, info)
			case *all:
				return shardTable(out, info.Shards)
			default:
				return printShardSummary(out, info)
			}
		})
	}
	return cmd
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
func printShardSummary(out io.Writer, info client.ShardsInfo) error {
	const stuckRows = 10
	if len(info.Workers) == 0 {
		_, err := fmt.Fprintf(out, "group %q has no workers\n", info.Name)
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
		rows = append(rows, []string{columnText(name), state, strconv.Itoa(len(byOwner[name])), shardRanges(byOwner[name]), metadataText(metadata)})
		delete(byOwner, name)
	}
	for _, w := range info.Workers {
		state := "active"
		if w.Leaving {
			state = "leaving"
		}
		addRow(w.Name, state, w.Metadata)
	}
	for _, name := range slices.Sorted(maps.Keys(byOwner)) { // owners that are no longer members
		addRow(name, "absent", nil)
	}

	var b bytes.Buffer // writes to a Buffer cannot fail
	fmt.Fprintf(&b, "group %q has %s and %s: %d unowned, %d moving, %d stuck\n", info.Name, counted(uint64(info.Count), "shard", "shards"),
		counted(uint64(len(info.Workers)), "worker", "workers"), len(unowned), len(byState["moving"]), len(stuck))
	_ = table(&b, []string{"WORKER", "STATE", "OWNS", "SHARDS", "METADATA"}, rows)
	if len(unowned) > 0 {
		fmt.Fprintf(&b, "\nunowned shards: %s\n", shardRanges(unowned))
		b.WriteString("if they stay unowned, check the log of the assigned worker (see --all)\n")
	}
	if len(stuck) > 0 {
		b.WriteString("\nstuck handovers; stop the owner, or force-release the shard's lock:\n")
		_ = shardTable(&b, stuck[:min(len(stuck), stuckRows)])
		if more := len(stuck) - stuckRows; more > 0 {
			fmt.Fprintf(&b, "and %d more; use --all to list them\n", more)
		}
	}
	_, err := out.Write(b.Bytes())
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
	}
	type shardDocument struct {
		Shard    int    `json:"shard"`
		State    string `json:"state"`
		Owner    string `json:"owner"`
		Fence    uint64 `json:"fence,string"`
		Assigned string `json:"assigned"`
		Waiting  string `json:"waiting"`
	}
	doc := struct {
		Name    string           `json:"name"`
		Count   int              `json:"count"`
		Workers []workerDocument `json:"workers"`
		Shards  []shardDocument  `json:"shards"`
	}{info.Name, info.Count, []workerDocument{}, []shardDocument{}}
	for _, w := range info.Workers {
		metadata := make(map[string]string)
		maps.Copy(metadata, w.Metadata)
		doc.Workers = append(doc.Workers, workerDocument{w.Name, w.Shards, w.Leaving, metadata})
	}
	for _, s := range info.Shards {
		waiting := strconv.FormatFloat(float64(s.Handover.Milliseconds())/1000, 'f', -1, 64) + "s"
		doc.Shards = append(doc.Shards, shardDocument{s.Shard, shardState(s), s.Owner, s.Fence, s.Assigned, waiting})
	}
	b, err := json.Marshal(doc)
	if err != nil {
		return err
	}
	return writeDocument(out, format, b)
}
