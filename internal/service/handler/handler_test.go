package handler

import (
	"testing"

	"github.com/coordd/coordd/internal/protocol/verb"
)

func TestVerbsHaveHandlers(t *testing.T) {
	t.Parallel()
	for _, v := range verb.All() {
		if v.Scope == verb.Admin || v == verb.Batch {
			continue // package service binds admin verbs; Request.Decode splits a batch
		}
		switch h := handlerOf(v); {
		case h == nil:
			t.Errorf("%s has no handler: bind it in the file of its primitive", v)
		case (h.read != nil) != (v.Access == verb.Read):
			t.Errorf("%s: the handler does not match the verb's Access, which permissions rely on", v)
		case v.Batchable && h.check != nil:
			t.Errorf("%s is batchable, but is neither a command nor a read", v)
		}
	}
}
