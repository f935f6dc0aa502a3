//go:build e2e

package e2e

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

var flagClient = flag.String("conformance.client", "",
	"an actor command, relative to the repository, that replaces the shipped clients in the conformance suite")

// newClient is the kind of an actor command that has none of the shipped clients' differences.
const newClient clientKind = "new"

// optionalForms are the forms that a client may lack. The safety scenarios need none of them.
var optionalForms = []string{electionForm, jobForm, sequenceForm, observerForm, shardsForm, lockerForm, semaphoreForm}

// clientSet is the clients under test: one actor command, or the shipped clients if it is zero.
type clientSet struct {
	command string

	// The actor's description of its client.
	Like    clientKind
	Lacks   []string
	Runtime struct{ Threads, MiB int }
}

var describeClient = sync.OnceValues(func() (clientSet, error) {
	clients := clientSet{command: *flagClient}
	if !clients.isExternal() {
		return clients, nil
	}
	cmd := clients.commandWith("describe")
	cmd.Stderr = os.Stderr
	description, err := cmd.Output()
	if err == nil {
		err = clients.decode(description)
	}
	if err != nil {
		return clients, fmt.Errorf("failed to read the output of `%s describe`: %w", clients.command, err)
	}
	return clients, nil
})

func testedClients(t *testing.T) clientSet {
	clients, err := describeClient()
	testenv.Must(t, err)
	return clients
}

func (c *clientSet) decode(description []byte) error {
	decoder := json.NewDecoder(bytes.NewReader(description))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(c); err != nil {
		return err
	}
	if c.Like != "" && !slices.Contains(clientKinds, c.Like) {
		return fmt.Errorf("invalid like %q: must be one of %q", c.Like, clientKinds)
	}
	for _, form := range c.Lacks {
		if !slices.Contains(optionalForms, form) {
			return fmt.Errorf("%q is not optional: a client may lack only %q", form, optionalForms)
		}
	}
	return nil
}

func (c clientSet) isExternal() bool     { return c.command != "" }
func (c clientSet) has(form string) bool { return !slices.Contains(c.Lacks, form) }

func (c clientSet) kinds() []clientKind {
	if c.isExternal() {
		return []clientKind{cmp.Or(c.Like, newClient)}
	}
	return append([]clientKind{cliClient}, clientKinds...)
}

// commandWith makes the shell exec the actor, so that signals and measurements reach the client.
func (c clientSet) commandWith(argument string) *exec.Cmd {
	cmd := exec.Command("sh", "-c", "exec "+c.command+` "$1"`, "sh", argument)
	cmd.Dir = clientsFolder + "/.."
	return cmd
}

func TestClientsDescriptionOmitsOnlyOptionalForms(t *testing.T) {
	t.Parallel()
	for description, valid := range map[string]bool{
		`{}`: true,
		`{"lacks":["shards","observer"],"runtime":{"threads":20,"mib":100}}`: true,
		`{"lacks":["lock"]}`:       false,
		`{"lacks":["many_locks"]}`: false,
		`{"lacks":["safety"]}`:     false,
		`{"like":"CLI"}`:           false,
		`{"skip":["lock"]}`:        false,
	} {
		if err := new(clientSet).decode([]byte(description)); (err == nil) != valid {
			t.Errorf("decode(%s) returned the error %v, want valid = %v", description, err, valid)
		}
	}
}
