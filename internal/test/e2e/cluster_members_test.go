//go:build e2e || disk

package e2e

import (
	"encoding/json"
	"errors"
	"maps"
	"os"

	"github.com/coordd/coordd/internal/test/testenv"
)

// join starts a node with an empty directory and waits until it has joined the cluster. If replace
// is set, an operator command makes it replace the member with the same name.
func (c *cluster) join(nd *node, replace bool) {
	c.t.Helper()
	c.waitReady(c.Others(nd)...)
	var others []string
	for _, o := range c.Others(nd) {
		others = append(others, o.PeerAddress())
	}
	given := nd.Flags
	nd.JoinAt(others...)
	err := errors.Join(os.RemoveAll(nd.DataDir), nd.Launch())
	nd.Flags = given
	if err != nil {
		c.t.Fatal(err)
	}
	if replace {
		// The leader may change in the meantime.
		testenv.Eventually(c.t, nd.Name+" to be replaced", func() bool {
			_, err := c.operate("member", "replace", nd.Name)
			return err == nil
		})
	}
	c.waitReady(nd) // a learner is never ready
}

// remove removes a member and stops its node.
func (c *cluster) remove(nd *node, flags ...string) {
	c.t.Helper()
	c.must(c.operate(append([]string{"member", "remove", nd.Name}, flags...)...))
	c.Members = c.Others(nd)
	nd.Terminate(c.t)
}

// expectVoters checks that the voters are exactly the given members.
func (c *cluster) expectVoters(names ...string) {
	c.t.Helper()
	var list struct {
		Members []struct{ Name, Role string }
	}
	if err := json.Unmarshal(c.must(c.operate("member", "ls", "-o", "json")), &list); err != nil {
		c.t.Fatal(err)
	}
	roles := map[string]string{}
	for _, m := range list.Members {
		roles[m.Name] = m.Role
	}
	want := map[string]string{}
	for _, name := range names {
		want[name] = "voter"
	}
	if !maps.Equal(roles, want) {
		c.t.Errorf("members %v, want %v", roles, want)
	}
}
