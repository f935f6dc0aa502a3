package dispatch_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/node/dispatch"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// text is a codec that stores a string as is.
type text struct{}

func (text) Marshal(s string) ([]byte, error)      { return []byte(s), nil }
func (text) Unmarshal(data []byte) (string, error) { return string(data), nil }

func echo[C any](_ raft.Entry, command C) (C, error) { return command, nil }

func entry(data string) raft.Entry {
	return raft.Entry{Index: 7, Kind: raft.EntryCommand, Data: []byte(data)}
}

// start returns the leader of a single-member cluster.
func start(t *testing.T, machine node.StateMachine) *node.Node {
	t.Helper()
	n, err := node.Start(node.Config{ID: 1, Members: []raft.Member{{ID: 1}}, Log: storage.NewMemory(), StateMachine: machine})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Stop(context.Background()) })
	<-n.Ready()
	return n
}

// The expected bytes are the stored format, and must never change.
func TestDispatcherRoutesByID(t *testing.T) {
	var d dispatch.Dispatcher
	numbers := dispatch.Register(&d, 0x0102, dispatch.JSON[int]{}, echo)
	dispatch.Register(&d, 0, text{}, func(e raft.Entry, s string) (string, error) { return fmt.Sprint(s, "@", e.Index), nil })
	if data, err := numbers.Encode(42); string(data) != "\x01\x0242" || err != nil {
		t.Errorf("Encode = %q, %v", data, err)
	}
	for data, want := range map[string][2]any{"\x01\x0242": {42, 42}, "\x00\x0042": {"42", "42@7"}, "\x00\x00": {"", "@7"}} {
		if got, err := d.Decode([]byte(data)); got != want[0] || err != nil {
			t.Errorf("Decode(%q) = %#v, %v, want %#v", data, got, err, want[0])
		}
		if got, err := d.Apply(entry(data)); got != want[1] || err != nil {
			t.Errorf("Apply(%q) = %#v, %v, want %#v", data, got, err, want[1])
		}
	}
	for _, kind := range []raft.EntryKind{raft.EntryNoOp, raft.EntryConfig} {
		if got, err := d.Apply(raft.Entry{Kind: kind, Data: []byte("\x01\x0242")}); got != nil || err != nil {
			t.Errorf("entry of kind %d: %v, %v", kind, got, err)
		}
	}
}

func TestDispatcherRejectsInvalidEntries(t *testing.T) {
	var d dispatch.Dispatcher
	dispatch.Register(&d, 1, dispatch.JSON[int]{}, func(raft.Entry, int) (int, error) {
		t.Error("the handler was called")
		return 0, nil
	})
	for data, want := range map[string]string{
		"":             "too short",
		"\x00":         "too short",
		"\x00\x021":    "ID 2 is not registered",
		"\x00\x01":     "failed to decode command ID 1",
		"\x00\x01true": "failed to decode command ID 1",
	} {
		_, applyErr := d.Apply(entry(data))
		_, decodeErr := d.Decode([]byte(data))
		for _, err := range []error{applyErr, decodeErr} {
			if err == nil || !strings.Contains(err.Error(), want) || errors.Is(err, dispatch.ErrUnknownCommand) == strings.Contains(want, "decode") {
				t.Errorf("%q: got %v, want %q", data, err, want)
			}
		}
	}
}

func TestRegisterPanicsOnMisuse(t *testing.T) {
	var d dispatch.Dispatcher
	dispatch.Register(&d, 1, text{}, echo)
	for want, register := range map[string]func(){
		"ID 1 is already registered": func() { dispatch.Register(&d, 1, dispatch.JSON[int]{}, echo) },
		"ID 2 requires a codec":      func() { dispatch.Register(&d, 2, nil, echo[int]) },
		"ID 3 requires a codec":      func() { dispatch.Register[string, int](&d, 3, text{}, nil) },
	} {
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("got panic %q, want %q", got, want)
				}
			}()
			register()
		}()
	}
}

func TestProposeRejectsCommandThatWouldStopTheCluster(t *testing.T) {
	var d dispatch.Dispatcher
	unencodable := dispatch.Register(&d, 1, dispatch.JSON[func()]{}, echo)
	undecodable := dispatch.Register(&d, 2, dispatch.JSON[error]{}, echo)
	n := start(t, &d)
	if _, _, err := unencodable.Propose(t.Context(), n, func() {}); err == nil || !strings.Contains(err.Error(), "failed to encode") {
		t.Errorf("unencodable command: %v", err)
	}
	if _, _, err := undecodable.Propose(t.Context(), n, errors.New("x")); err == nil || !strings.Contains(err.Error(), "failed to decode") {
		t.Errorf("undecodable command: %v", err)
	}
	// The node still runs, and a nil result of an interface type is valid.
	if result, index, err := undecodable.Propose(t.Context(), n, nil); result != nil || index == 0 || err != nil {
		t.Errorf("valid command: %v, %d, %v", result, index, err)
	}
}

func TestForwardReturnsHandlerResult(t *testing.T) {
	var d dispatch.Dispatcher
	c := dispatch.Register(&d, 1, text{}, echo)
	result, index, err := c.Forward(t.Context(), start(t, &d), "x")
	if result != "x" || index == 0 || err != nil {
		t.Errorf("Forward returned %q, %d, %v; want \"x\" and an index", result, index, err)
	}
}

func TestProposeReportsForeignResult(t *testing.T) {
	var d dispatch.Dispatcher
	c := dispatch.Register(&d, 1, text{}, echo)
	if _, _, err := c.Propose(t.Context(), start(t, node.ConsensusOnly{}), "x"); err == nil || !strings.Contains(err.Error(), "instead of the handler's result") {
		t.Errorf("got %v", err)
	}
}

func TestNodeStopsOnUnknownCommandOrHandlerError(t *testing.T) {
	broken := errors.New("broken")
	for data, want := range map[string]error{"\x00\x01": broken, "\x00\x02": dispatch.ErrUnknownCommand} {
		var d dispatch.Dispatcher
		c := dispatch.Register(&d, 1, text{}, func(raft.Entry, string) (int, error) { return 0, broken })
		n := start(t, &d)
		if _, err := n.Propose(t.Context(), []byte(data)); err == nil {
			t.Fatalf("%q was applied", data)
		}
		<-n.Done()
		if !errors.Is(n.Err(), want) {
			t.Errorf("%q: the node stopped with %v, want %v", data, n.Err(), want)
		}
		if _, _, err := c.Propose(t.Context(), n, ""); !errors.Is(err, node.ErrStopped) {
			t.Errorf("proposal to a stopped node: %v", err)
		}
	}
}
