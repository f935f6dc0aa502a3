package handler

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func FuzzBatch(f *testing.F) {
	f.Add([]byte(`{"session":1,"commands":[{"seq":1,"verb":"lock.acquire","name":"a","body":{"wait":"0s"}},{"seq":"2","verb":"lock.get","name":"a"}]}`))
	f.Add([]byte(`{"session":1,"commands":[{"seq":1,"verb":"nope"}],"atomic":true}`))
	f.Add([]byte(`{"session":1,"commands":[{"seq":1,"verb":"id.next","name":"n","body":{"count":600}},{"seq":2,"verb":"id.next","name":"m","body":{"count":600}},
		{"seq":3,"verb":"id.reserve","name":"d"},{"seq":4,"verb":"worker.acquire","name":"p","body":{"window":"10s"}},{"verb":"id.inspect","body":{"id":"5"}},{"verb":"ts.window"}]}`))
	raw, _ := proto.Marshal(&coorddv1.LockReleaseRequest{Fence: 3})
	if b, err := proto.Marshal(&coorddv1.BatchRequest{Session: 1, Commands: []*coorddv1.BatchCommand{{Seq: 1, Verb: "lock.release", Name: "x y", Raw: raw}}}); err == nil {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		m, cmds, bad := decodeBatch(body, 1024)
		if bad != nil {
			checkError(t, bad)
			return
		}
		m.Cluster = ""
		c := &Request{Verb: verb.Batch, Namespace: "default", JSON: document.IsJSON(body)}
		if bad := c.addBatch(fakeNode{}, m, cmds); bad != nil {
			checkError(t, bad)
			return
		}
		if len(c.batch.items) != len(cmds) {
			t.Fatalf("%d items for %d commands", len(c.batch.items), len(cmds))
		}
		for _, it := range c.batch.items {
			n := 0
			if it.err != nil {
				checkError(t, it.err)
				n++
			}
			if it.message != nil && it.handler.read != nil && it.err == nil {
				n++
			}
			if it.cmd >= 0 {
				n++
			}
			if n != 1 {
				t.Fatalf("an item is %d things: %+v", n, it)
			}
		}
		if len(c.Commands) > 0 {
			checkEncodes(t, c.Commands)
		}
	})
}

func TestBatchBodies(t *testing.T) {
	t.Parallel()
	many := `{"session":1,"commands":[` + strings.TrimSuffix(strings.Repeat(`{"seq":1,"verb":"id.alloc","name":"s"},`, 1025), ",") + `]}`
	for _, tc := range []struct{ body, code, says string }{
		{`{"session":1,"commands":[]}`, "BAD_REQUEST", "no commands"},
		{`{"session":1}`, "BAD_REQUEST", "no commands"},
		{`{"session":1,"commands":{}}`, "BAD_REQUEST", "must be a list"},
		{`{"session":1,"commands":[1]}`, "BAD_REQUEST", "command 0"},
		{`{"session":1,"commands":[{"verb":"lock.get","colour":1}]}`, "BAD_REQUEST", `command 0: unknown field "colour"`},
		{`{"session":1,"colour":1,"commands":[{"verb":"lock.get","name":"a"}]}`, "BAD_REQUEST", `unknown field "colour"`},
		{`{"session":1,"session":2,"commands":[{"verb":"lock.get","name":"a"}]}`, "BAD_REQUEST", "appears twice"},
		{`{"session":1,"atomic":true,"commands":[{"verb":"lock.get","name":"a"}]}`, "BAD_REQUEST", "atomic is not supported"},
		{many, "TOO_LARGE", "1025 commands (limit 1024)"},
	} {
		m, cmds, bad := decodeBatch([]byte(tc.body), 1024)
		if bad == nil {
			bad = (&Request{Namespace: "default"}).addBatch(fakeNode{}, m, cmds)
		}
		if bad.GetCode() != tc.code || !strings.Contains(bad.GetMessage(), tc.says) {
			t.Errorf("%.80s: %v, want %s with %q", tc.body, bad, tc.code, tc.says)
		}
	}
}

// Each command of a batch is validated individually, and a rejected one does not affect the others.
func TestBatchItems(t *testing.T) {
	t.Parallel()
	body := `{"session":"7","secret":"MDEyMzQ1Njc4OWFiY2RlZg==","ack":1,"not_after":"50","commands":[
		{"seq":1,"verb":"lock.acquire","name":"a b","body":{"wait":"0s","not_after":"60"}},
		{"seq":2,"verb":"lock.acquire","name":"","body":{}},
		{"seq":3,"verb":"session.open","body":{}},
		{"seq":4,"verb":"lock.force-release","name":"a","body":{"fence":1}},
		{"seq":5,"verb":"lock.release","name":"a","body":{"fence":1,"session":"8"}},
		{"seq":6,"verb":"lock.release","name":"a","body":{"fence":"1","colour":2}},
		{"verb":"lock.release","name":"a","body":{"fence":"1"}},
		{"verb":"lock.get","name":"a"},
		{"seq":"7","verb":"id.alloc","name":"s","body":{"count":3}},
		{"seq":8,"verb":"lock.list","name":"a"},
		{"verb":"session.keepalive"}]}`
	m, cmds, bad := decodeBatch([]byte(body), 1024)
	if bad != nil {
		t.Fatal(bad)
	}
	c := &Request{Namespace: "default"}
	if bad := c.addBatch(fakeNode{}, m, cmds); bad != nil {
		t.Fatal(bad)
	}
	for i, want := range []string{"", "BAD_NAME", "BAD_REQUEST", "BAD_REQUEST", "BAD_REQUEST", "BAD_REQUEST", "BAD_REQUEST", "", "", "BAD_NAME", ""} {
		if got := c.batch.items[i].err.GetCode(); got != want {
			t.Errorf("command %d: %q, want %q (%v)", i, got, want, c.batch.items[i].err)
		}
	}
	if len(c.Commands) != 3 || c.Commands[0].NotAfter != 60 || c.Commands[1].NotAfter != 50 || c.Commands[0].Name != "a b" || c.Commands[1].Body.(*machine.SeqAlloc).Count != 3 || c.Commands[1].Seq != 7 ||
		c.Commands[2].Kind != machine.KindSessionKeepalive || c.Commands[0].Ack != 1 || c.Commands[0].Secret == (machine.SecretHash{}) {
		t.Errorf("commands %+v", c.Commands)
	}
}

func TestBatchCommandNullAndUnicode(t *testing.T) {
	t.Parallel()
	if c, bad := decodeNested([]byte(`{"seq":null,"verb":"lock.list","name":null,"body":null}`)); bad != nil || c.seq != 0 || c.name != "" {
		t.Errorf("null fields: got %+v, %v", c, bad)
	}
	for _, name := range []string{"\xff", `\ud800`} {
		if c, bad := decodeNested([]byte(`{"verb":"lock.get","name":"` + name + `"}`)); bad == nil {
			t.Errorf("name %q became %q", name, c.name)
		}
	}
}
