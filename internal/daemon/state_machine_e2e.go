//go:build e2e

package daemon

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service"
)

const (
	// hashIntervalVariable overrides the interval of state hashes, which is a second in this build.
	hashIntervalVariable = "COORDD_E2E_HASH_INTERVAL"
	// divergeVariable names a word that this node applies in upper case.
	divergeVariable = "COORDD_E2E_DIVERGE"
)

func newStateMachine() *service.StateMachine {
	interval, err := time.ParseDuration(cmp.Or(os.Getenv(hashIntervalVariable), "1s"))
	if err != nil {
		fmt.Fprintln(os.Stderr, hashIntervalVariable, err)
		os.Exit(1)
	}
	replica := machine.NewReplica()
	if word := os.Getenv(divergeVariable); word != "" {
		replica = divergingReplica{replica, []byte(word)}
	}
	sm := service.NewStateMachine(replica)
	sm.SetHashInterval(interval)
	return sm
}

type divergingReplica struct {
	machine.Replica
	word []byte
}

func (r divergingReplica) Apply(e machine.Entry) machine.Result {
	e.Data = bytes.ReplaceAll(e.Data, r.word, bytes.ToUpper(r.word))
	return r.Replica.Apply(e)
}
