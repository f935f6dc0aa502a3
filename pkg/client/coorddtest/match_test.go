package coorddtest

import (
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/verb"
)

func TestRequestHasVerbAndNameOfItsSubject(t *testing.T) {
	t.Parallel()
	for _, v := range verb.In(verb.Client, verb.AnyNode, verb.Stale) {
		want := Command{Verb: v.Name}
		if v.Scope == verb.AnyNode {
			want.Verb = v.Base.Name
		}
		if v.Named {
			want.Name = "orders.42"
		}
		q, ok := requestOf(&nats.Msg{Subject: v.Subject("default", want.Name)})
		if !ok || q.Verb != want.Verb || v != verb.Batch && (len(q.Commands) != 1 || q.Commands[0] != want) {
			t.Errorf("%s: got %+v, want %+v", v.Name, q, want)
		}
	}
}
