//go:build e2e || disk

package e2e

import (
	"encoding/json"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/coordd/coordd/internal/test/testenv"
)

// join starts a node with an empty directory, which announces itself to the others, and waits until it is one of them. With replace it takes
// the place of the one that had its name, as an operator says.
func (c *cluster) join(nd *node, replace bool) {
	c.t.Helper()
	c.waitReady(c.others(nd)...)
	var others []string
	for _, o := range c.others(nd) {
		others = append(others, o.flag("--peer-listen"))
	}
	given := nd.args
	nd.without("--peers")
	nd.args = append(slices.Clone(nd.args), "--join", strings.Join(others, ","))
	err := errors.Join(os.RemoveAll(nd.dataDir), nd.start(c.bin))
	nd.args = given
	if err != nil {
		c.t.Fatal(err)
	}
	if replace {
		testenv.Eventually(c.t, nd.name+" to be replaced", func() bool { // the leader may change on the way
			_, err := c.operate("member", "replace", nd.name)
			return err == nil
		})
	}
	c.waitReady(nd) // no learner is
}

// remove takes a member out, and ends its node.
func (c *cluster) remove(nd *node, flags ...string) {
	c.t.Helper()
	c.must(c.operate(append([]string{"member", "remove", nd.name}, flags...)...))
	c.nodes = c.others(nd)
	nd.terminate(c.t)
}

// expectVoters compares the members with those that should be there.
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
