package cli

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/document"
	"github.com/coordd/coordd/pkg/client"
)

func memberWatchCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "watch", Short: "Show who leads, joins, leaves and becomes ready, as it happens", Args: exactly(0),
		Long: "Show the members as they are (STATE), and then a line for each change: LEADER, JOINED, LEFT, CHANGED (role, address\n" +
			"or metadata), REACHABLE, UNREACHABLE, READY, NOT_READY, and NO_LEADER if none has answered for --timeout. A change that\n" +
			"lasts is shown also if an outage hid it. TIME is this machine's. As JSON or YAML each event has all members.\n\n" +
			streamEnd,
		Example: "  coordd member watch\n  coordd member watch -o json | jq -r 'select(.kind == \"LEADER\") | .name'",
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
		rows = append(rows, []string{time.Now().Format(time.TimeOnly), strconv.FormatUint(e.GetTerm(), 10), e.GetKind().String(), name, role, condition, address})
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
	if rows == nil { // it left, or the event is about nobody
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
