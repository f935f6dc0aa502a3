package service

import (
	"testing"

	"github.com/coordd/coordd/internal/protocol/verb"
)

func TestAdminVerbsHaveHandlers(t *testing.T) {
	t.Parallel()
	for _, v := range verb.In(verb.Admin) {
		if adminHandlers[v] == nil {
			t.Errorf("%s has no handler: call bindAdmin", v)
		}
	}
}
