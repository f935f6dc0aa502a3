package cli

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/pkg/client"
)

func memberWatchCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "watch", Short: "Watch membership, leadership and readiness changes", Args: exactly(0),
		Long: "Print the current members, then one line for each change. After an outage, the\n" +
			"command reports only the net changes. TIME is this host's local time. In\n" +
			"JSON and YAML output, each event includes all members.\n\n" +
			"Event kinds:\n" +
			"  STATE                   initial state of a member\n" +
			"  LEADER                  a member became leader\n" +
			"  NO_LEADER               no leader responded within --timeout\n" +
			"  JOINED, LEFT            a member was added or removed\n" +
			"  CHANGED                 a member's role, address or metadata changed\n" +
			"  REACHABLE, UNREACHABLE  a member's reachability changed\n" +
			"  READY, NOT_READY        a member's readiness changed\n\n" +
			streamEnd,
		Example: "  coordd member watch\n\n" +
			"  # Print the name of each new leader\n" +
			"  coordd member watch -o json | jq -r 'select(.kind == \"LEADER\") | .name'",
	}
	c := addClientFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return c.stream(cmd, func(ctx context.Context, cl *client.Client, out *streamWriter) error {
			for e, err := range cl.Operator().WatchMembers(ctx) {
				if err == nil {
					err = writeMemberEvent(out, e)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	}
	return cmd
}

func writeMemberEvent(out *streamWriter, e *coorddv1.MemberEvent) error {
	if out.format != outputText {
		doc, err := document.From(e)
		if err != nil {
			return err
		}
		return out.document(doc)
	}
	var rows [][]string
	add := func(name, role, condition, address string) {
		rows = append(rows, []string{time.Now().Format(time.TimeOnly), strconv.FormatUint(e.GetTerm(), 10),
			e.GetKind().String(), name, role, condition, address})
	}
	first := e.GetKind() == coorddv1.MemberEvent_STATE
	if first {
		const wide = len("UNREACHABLE")
		out.widths = []int{len(time.TimeOnly), len("TERM"), wide, columnWidth, len("standby"), wide, 0}
		rows = append(rows, []string{"TIME", "TERM", "KIND", "NAME", "ROLE", "CONDITION", "ADDRESS"})
	}
	for _, m := range e.GetMembers() {
		if first || m.GetName() == e.GetName() {
			add(m.GetName(), m.GetRole(), memberCondition(e, m), m.GetAddress())
		}
	}
	if rows == nil { // the member has left, or the event is not about a member
		add(e.GetName(), "", "", "")
	}
	for _, row := range rows {
		if err := out.row(row...); err != nil {
			return err
		}
	}
	return nil
}

func memberCondition(e *coorddv1.MemberEvent, m *coorddv1.Member) string {
	switch {
	case m.GetLeader():
		return "leading"
	case slices.Contains(e.GetReady(), m.GetName()):
		return "ready"
	case m.GetReachable():
		return "not-ready"
	}
	return "unreachable"
}
