package gateway

import (
	"encoding/json"
	"maps"
	"math/rand/v2"
	"net/http/httptest"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/protocol/document"
)

func respond(t *testing.T, cluster string, m proto.Message) []byte {
	t.Helper()
	w := httptest.NewRecorder()
	c := &call{w: w, g: &Gateway{cfg: Config{Cluster: func() string { return cluster }}, limits: admit.NewHTTP(0, 0, nil)}}
	if err := c.respondMessage(m); err != nil || !json.Valid(w.Body.Bytes()) {
		t.Fatalf("%v: %s", err, w.Body)
	}
	return w.Body.Bytes()
}

// TestResponsesWithAnIndexNameTheCluster checks every route's response and its OpenAPI schema.
func TestResponsesWithAnIndexNameTheCluster(t *testing.T) {
	t.Parallel()
	text, err := description("v1")
	if err != nil {
		t.Fatal(err)
	}
	var doc struct {
		Components struct {
			Schemas map[string]struct{ Properties object }
		}
	}
	if err := json.Unmarshal(text, &doc); err != nil {
		t.Fatal(err)
	}
	schemas := doc.Components.Schemas
	for _, r := range routes {
		if r.out == nil {
			continue
		}
		plain, _ := document.From(r.out)
		want := string(plain) + "\n"
		if got := respond(t, "", r.out); string(got) != want {
			t.Errorf("%s, cluster unknown: got %s, want %s", r, got, want)
		}
		if strings.Contains(want, `"index":`) {
			if !strings.Contains(want, `"cluster":`) {
				want = strings.TrimSuffix(want, "}\n") + `,"cluster":"c0ffee"}` + "\n"
			}
			if schemas[string(r.out.ProtoReflect().Descriptor().Name())].Properties[clusterParam] == nil {
				t.Errorf("%s: the schema has no cluster", r)
			}
		}
		if got := respond(t, "c0ffee", r.out); string(got) != want {
			t.Errorf("%s: got %s, want %s", r, got, want)
		}
	}
	for _, name := range []string{"ElectionLeader", "Holder", "Transition"} {
		if schemas[name].Properties[textParam] == nil {
			t.Errorf("the schema of %s has no text", name)
		}
	}
}

// TestResponsesShowValuesAsText uses strings and metadata that resemble a value field.
func TestResponsesShowValuesAsText(t *testing.T) {
	t.Parallel()
	for seed := range uint64(300) {
		g := generator{rand.New(rand.NewPCG(seed, 0))}
		tricky := func() string {
			return g.pick(g.name(), "", "YQ==", "value", "metadata", "}", `\`, "\x00\n", `,"value":"YQ=="`, `"metadata":{`)
		}
		lock := &coorddv1.Lock{Name: tricky()}
		for range 1 + g.IntN(4) {
			h := &coorddv1.Holder{Owner: tricky(), Value: []byte(g.pick(tricky(), "\xff")), Metadata: map[string]string{}}
			for range g.IntN(5) {
				h.Metadata[g.pick("value", tricky())] = g.pick("YQ==", tricky())
			}
			lock.Holders = append(lock.Holders, h)
		}
		var got struct {
			Lock struct {
				Holders []struct {
					Owner    string
					Value    []byte
					Text     *string
					Metadata map[string]string
				}
			}
		}
		body := respond(t, "c0ffee", &coorddv1.LockGetReply{Lock: lock})
		if err := json.Unmarshal(body, &got); err != nil || len(got.Lock.Holders) != len(lock.Holders) {
			t.Fatalf("seed %d: %v: %s", seed, err, body)
		}
		for i, want := range lock.Holders {
			h, value := got.Lock.Holders[i], string(want.Value)
			if h.Owner != want.Owner || string(h.Value) != value || !maps.Equal(h.Metadata, want.Metadata) ||
				(h.Text == nil) != (value == "\xff") || h.Text != nil && *h.Text != value {
				t.Fatalf("seed %d, holder %d: got %s, want %v", seed, i, body, want)
			}
		}
	}
}
