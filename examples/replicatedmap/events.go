package main

import (
	"fmt"
	"io"
	"sync"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// terminal serializes the output of all members in a process.
type terminal struct {
	mu sync.Mutex
	to io.Writer
}

// Write implements io.Writer.
func (t *terminal) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.to.Write(b)
}

// printer prefixes each line with a member's name.
type printer struct {
	to   *terminal
	name string
}

func (p *printer) printf(format string, args ...any) {
	fmt.Fprintf(p.to, "%s  %s\n", p.name, fmt.Sprintf(format, args...))
}

// follow prints events until the node stops.
func (p *printer) follow(events <-chan node.Event) {
	for e := range events {
		p.print(&e)
	}
}

func (p *printer) print(e *node.Event) {
	if e.Missed > 0 {
		p.printf("(%d events dropped: output is too slow)", e.Missed)
	}
	switch e.Kind {
	case node.EventRole:
		p.printf("%s in term %d", e.Role, e.Term)
	case node.EventLeader:
		if e.Leader == 0 {
			p.printf("no leader in term %d", e.Term)
		} else {
			p.printf("%s is leader in term %d", nameOf(e.Leader), e.Term)
		}
	case node.EventReady:
		p.printf("ready")
	case node.EventStatus:
		if e.Reachable {
			p.printf("%s is reachable again", nameOf(e.Member.ID))
		} else {
			p.printf("%s is unreachable", nameOf(e.Member.ID))
		}
	case node.EventMemberAdded:
		p.printf("member %s added", nameOf(e.Member.ID))
	case node.EventMemberRemoved:
		p.printf("member %s removed", nameOf(e.Member.ID))
	}
}

// printingMap wraps a Map and prints each applied command. The wrapper keeps I/O out of the state
// machine, which depends only on log entries.
type printingMap struct {
	*Map
	printer *printer
}

// Apply implements node.StateMachine.
func (p printingMap) Apply(e raft.Entry) (any, error) {
	result, err := p.Map.Apply(e)
	if err == nil && e.Kind == raft.EntryCommand {
		data, _ := p.upgraded(e.Data) // Apply has validated the entry
		command, _ := p.commands.Decode(data)
		p.printer.printf("applied %d: %s", e.Index, command)
	}
	return result, err
}
