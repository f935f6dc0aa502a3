//go:build !e2e

package daemon

import (
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service"
)

func newStateMachine() *service.StateMachine { return service.NewStateMachine(machine.NewReplica()) }
