package cli

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/coordd/coordd/internal/ports"
	"github.com/coordd/coordd/internal/test/testenv"
)

// TestUntimedScripts runs the scripts that need at most one node and do not depend on real time.
// TestLongScripts and TestScripts, in the integration tier, run the others.
func TestUntimedScripts(t *testing.T) {
	t.Parallel()
	testscript.Run(t, scriptParams(t, "testdata/untimed"))
}

// scriptParams returns the commands and the environment that the scripts of both tiers share.
func scriptParams(t *testing.T, dir string) testscript.Params {
	return testscript.Params{
		Dir: dir,
		// testscript leaks its default directory when -run selects a subset.
		WorkdirRoot:         t.TempDir(),
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits":    scriptExits,
			"ports":    scriptPorts,
			"node":     scriptNode,
			"stopnode": scriptStopNode,
			"until":    scriptUntil,
			"start":    scriptStart,
			"type":     scriptType,
			"send":     scriptSend,
			"ended":    scriptEnded,
			"lines":    scriptLines,
			"gone":     scriptGone,
			"keep":     scriptKeep,
		},
		Setup: func(e *testscript.Env) error {
			e.Setenv("GOMEMLIMIT", "64MiB")
			e.Setenv("GORACE", os.Getenv("GORACE"))
			e.Setenv("COORDD_TIMEOUT", testenv.Timeout.String())
			return nil
		},
	}
}

// scriptExits runs a command and checks its exit code and, with -o json, its error document: exits
// 3 coordd lock run …
func scriptExits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE COMMAND ARG...")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	err = ts.Exec(args[1], args[2:]...)
	got := 0
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit):
		got = exit.ExitCode()
	case err != nil:
		ts.Fatalf("%v", err)
	}
	if got != want {
		ts.Fatalf("exit code %d, want %d", got, want)
	}
	// A failed check is regular output.
	failedCheck := got == exitError && strings.HasPrefix(ts.ReadFile("stdout"), `{"result":"fail",`)
	if got != 0 && requestsJSON(args[1:]) && !failedCheck {
		ts.Check(checkErrorDocument(ts.ReadFile("stdout"), ts.ReadFile("stderr"), got))
	}
}

// scriptPorts sets variables to free loopback addresses: ports PEER NATS HTTP
func scriptPorts(ts *testscript.TestScript, _ bool, args []string) {
	addrs, err := ports.Addresses(len(args))
	ts.Check(err)
	for i, name := range args {
		ts.Setenv(name, addrs[i])
		_, port, err := net.SplitHostPort(addrs[i])
		ts.Check(err)
		ts.Setenv(name+"_PORT", port)
	}
}

// scriptNodes maps a script and a name to a testNode. The node command uses the empty name.
var scriptNodes sync.Map

// launchNode starts n in the script's directory, and kills the node when the script ends.
func launchNode(ts *testscript.TestScript, key string, n testenv.Node, flags []string) *testenv.Process {
	cmd := n.Command(programIn(ts, "coordd"), flags...)
	cmd.Dir = ts.MkAbs(".")
	p, err := testenv.Launch(cmd, ts.MkAbs(n.Name+".log"))
	ts.Check(err)
	ts.Defer(p.Kill)
	scriptNodes.Store([2]any{ts, key}, testNode{n, p})
	return p
}

// nodeIn returns the node most recently started under key.
func nodeIn(ts *testscript.TestScript, key string) testNode {
	n, ok := scriptNodes.Load([2]any{ts, key})
	if !ok {
		ts.Fatalf("node %q is not running", key)
	}
	return n.(testNode)
}

// scriptNode starts a single-node cluster and sets COORDD_NATS_URL: node [FLAG...]
func scriptNode(ts *testscript.TestScript, _ bool, args []string) {
	scriptPorts(ts, false, []string{"NODE_PEER", "NODE_NATS", "NODE_HTTP"})
	n := testenv.Node{Name: "n1", DataDir: ts.MkAbs("n1"),
		Peer: ts.Getenv("NODE_PEER"), NATS: ts.Getenv("NODE_NATS"), HTTP: ts.Getenv("NODE_HTTP")}
	p := launchNode(ts, "", n, args)
	ts.Check(testenv.WaitReady(n.HTTP, p))
	ts.Setenv("COORDD_NATS_URL", n.NATSURL())
	ts.Setenv("NODE_PID", strconv.Itoa(p.PID()))
}

// scriptStopNode sends TERM to the script's node and requires exit code 0.
func scriptStopNode(ts *testscript.TestScript, _ bool, _ []string) {
	ts.Check(nodeIn(ts, "").Stop())
}

// scriptUntil polls until a command's output, or a page, matches: until PATTERN exec COMMAND ARG...
// or until PATTERN page URL.
func scriptUntil(ts *testscript.TestScript, _ bool, args []string) {
	want := regexp.MustCompile("(?m)" + args[0])
	ts.Check(testenv.Poll(strconv.Quote(args[0]), func() error {
		var got string
		switch args[1] {
		case "exec":
			out, _ := commandIn(ts, args[2:], "COORDD_NATS_URL", "COORDD_TTL").CombinedOutput() // may fail at first
			got = string(out)
		case "page":
			_, got = testenv.Get(args[2])
		default:
			ts.Fatalf("until %s", args[1])
		}
		if !want.MatchString(got) {
			return fmt.Errorf("last output:\n%s", got)
		}
		return nil
	}))
}

// commandIn returns a command that runs in the script's directory with the named variables of the
// script.
func commandIn(ts *testscript.TestScript, args []string, variables ...string) *exec.Cmd {
	cmd := exec.Command(programIn(ts, args[0]), args[1:]...)
	cmd.Dir, cmd.Env = ts.MkAbs("."), os.Environ()
	for _, name := range append(variables, "PATH") {
		if value := ts.Getenv(name); value != "" {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
	}
	return cmd
}

// programIn resolves a program in the script's PATH, which may differ from that of the test.
func programIn(ts *testscript.TestScript, name string) string {
	for _, dir := range filepath.SplitList(ts.Getenv("PATH")) {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
			return path
		}
	}
	return name
}
