package models

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/anishathalye/porcupine"
)

// Never is the return time of an operation whose completion was not observed.
const Never = math.MaxInt64

// Kind is the type of a client operation.
type Kind uint8

// Operation kinds. Each primitive uses a subset.
const (
	Acquire  Kind = iota + 1 // Acquire grants Holds atomically.
	Enter                    // Enter re-enters the reentrant lock Holds[0].
	Exit                     // Exit releases one entry of Holds[0], possibly the last.
	Release                  // Release releases Holds with all their entries.
	Read                     // Read is a linearizable read of Name that returns Holds.
	Proclaim                 // Proclaim sets the value of Holds[0].
	HandOver                 // HandOver transfers Holds[0] to the waiting session To.
	Lost                     // Lost ends the campaign of session To, outcome unknown.
	Arrive                   // Arrive adds party To to a barrier.
	Pass                     // Pass is party To passing the barrier.
	Leave                    // Leave withdraws To, which did not pass unless Maybe is set.
	Set                      // Set sets a latch to Count.
	Down                     // Down decrements a latch by Count.
	Open                     // Open is a successful wait on a latch.
	Begin                    // Begin starts a job under Holds[0].
	Mark                     // Mark releases Holds[0] and records the job's completion.
	Found                    // Found reads the mark Holds[0] (fence 0: owner only).
)

var kindNames = map[Kind]string{Acquire: "acquire", Enter: "enter", Exit: "exit", Release: "release", Read: "read", Proclaim: "proclaim", HandOver: "hand over",
	Lost: "lost", Arrive: "arrive", Pass: "pass", Leave: "leave", Set: "set", Down: "count down", Open: "open",
	Begin: "begin", Mark: "mark", Found: "found"}

// String returns the kind's name.
func (k Kind) String() string { return kindNames[k] }

// Hold is one hold of a lock, a semaphore or an election.
type Hold struct {
	Name   string
	Fence  uint64
	Shared bool
	Count  int    // semaphore permits or reentrant lock entries; otherwise 1
	Value  string // election leader's value, or job owner
}

// Op is one operation as observed by its client.
type Op struct {
	Kind  Kind
	Holds []Hold
	Name  string // target of a Read
	Maybe bool   // outcome unknown; for a Release, also a hold that expired
	By    uint64 // session of an Acquire in an election
	To    uint64
	Count int
}

// String describes the operation.
func (op Op) String() string {
	var b strings.Builder
	b.WriteString(op.Kind.String())
	if op.Maybe {
		b.WriteString("?")
	}
	if op.Kind == Read {
		fmt.Fprintf(&b, " %s:", op.Name)
	}
	for _, h := range op.Holds {
		fmt.Fprintf(&b, " %s/%d", h.Name, h.Fence)
		if h.Shared {
			b.WriteString(" shared")
		}
		if h.Count != 1 {
			fmt.Fprintf(&b, " ×%d", h.Count)
		}
		if h.Value != "" {
			fmt.Fprintf(&b, " %q", h.Value)
		}
	}
	switch op.Kind {
	case HandOver, Lost, Arrive, Pass, Leave:
		fmt.Fprintf(&b, " %d", op.To)
	case Set, Down:
		fmt.Fprintf(&b, " %d", op.Count)
	}
	return b.String()
}

// Model is the specification of one primitive.
type Model struct {
	Name string
	m    porcupine.Model
}

// newModel builds a Model from an initial state and a step function.
func newModel[S any](name string, initial S, step func(S, Op) (S, bool), equal func(a, b S) bool) Model {
	return Model{Name: name, m: porcupine.Model{
		Init: func() any { return initial },
		Step: func(s, in, _ any) (bool, any) {
			next, ok := step(s.(S), in.(Op))
			return ok, next
		},
		Equal:             func(a, b any) bool { return equal(a.(S), b.(S)) },
		DescribeOperation: func(in, _ any) string { return in.(Op).String() },
		DescribeState:     func(s any) string { return fmt.Sprintf("%+v", s) },
	}}
}

// knownOnly removes from each read the holds whose owners never learned of the grant. The history
// contains no Acquire that could explain them.
func knownOnly(ops []porcupine.Operation) []porcupine.Operation {
	known := map[uint64]bool{}
	for _, op := range ops {
		if in := op.Input.(Op); in.Kind == Acquire {
			for _, h := range in.Holds {
				known[h.Fence] = true
			}
		}
	}
	out := make([]porcupine.Operation, 0, len(ops))
	for _, op := range ops {
		in := op.Input.(Op)
		if in.Kind == Read {
			unknown := func(h Hold) bool { return !known[h.Fence] }
			if had := len(in.Holds); slices.ContainsFunc(in.Holds, unknown) {
				if in.Holds = slices.DeleteFunc(slices.Clone(in.Holds), unknown); had > 0 && len(in.Holds) == 0 {
					continue // the read does not show that the lock was free
				}
			}
			op.Input = in
		}
		out = append(out, op)
	}
	return out
}
