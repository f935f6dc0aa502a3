//go:build integration

package cli

import (
	"fmt"
	"maps"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/coordd/coordd/internal/test/testenv"
)

// TestLongScripts is TestUntimedScripts for the scripts with the most commands. Starting their
// processes would take a tenth of `make test`.
func TestLongScripts(t *testing.T) {
	t.Parallel()
	testscript.Run(t, scriptParams(t, "testdata/long"))
}

// TestScripts runs the scripts that depend on real time or need several nodes, and those that are
// too costly under the race detector.
func TestScripts(t *testing.T) {
	params := timedScriptParams(t, "testdata/script")
	t.Parallel()
	testscript.Run(t, params)
}

// timedScriptParams is scriptParams with the commands of the integration tier. Call it before
// t.Parallel: a concurrent fork would keep the new executable open for writing.
func timedScriptParams(t *testing.T, scripts string) testscript.Params {
	params := scriptParams(t, scripts)
	if raceBuild() {
		dir, setup := plainCoordd(t), params.Setup
		params.Setup = func(e *testscript.Env) error {
			e.Setenv("PATH", dir+string(filepath.ListSeparator)+e.Getenv("PATH"))
			return setup(e)
		}
	}
	maps.Copy(params.Cmds, map[string]func(*testscript.TestScript, bool, []string){
		"within":    scriptWithin,
		"addresses": scriptAddresses,
		"serve":     scriptServe,
		"ready":     scriptReady,
		"end":       scriptEnd,
		"cable":     scriptCable,
		"cut":       scriptCut,
	})
	return params
}

// plainCoordd returns a directory whose coordd runs without the race detector, which slows the
// start of every command several times over. Commands that may request JSON still run in the test
// binary, where runCoordd validates their output.
func plainCoordd(t *testing.T) string {
	t.Helper()
	self, err := exec.LookPath("coordd")
	check(t, err)
	dir := t.TempDir()
	script := fmt.Sprintf("#!/bin/sh\ncase \"$*\" in *json*) exec %s \"$@\";; esac\nexec %s \"$@\"\n",
		shellQuote(self), shellQuote(testenv.Binary(t)))
	check(t, os.WriteFile(filepath.Join(dir, "coordd"), []byte(script), 0o700))
	return dir
}

// raceBuild reports whether the test binary has the race detector.
func raceBuild() bool {
	info, _ := debug.ReadBuildInfo()
	return slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// scriptWithin is like exits, with a time limit: within 20s 5 coordd lock run …
func scriptWithin(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) < 3 {
		ts.Fatalf("usage: within DURATION CODE COMMAND ARG...")
	}
	limit, err := time.ParseDuration(args[0])
	ts.Check(err)
	begin := time.Now()
	scriptExits(ts, neg, args[1:])
	if took := time.Since(begin); took > limit {
		ts.Fatalf("took %v, want at most %v", took, limit)
	}
}

// scriptAddresses assigns addresses to nodes before they start: addresses NAME...
func scriptAddresses(ts *testscript.TestScript, _ bool, args []string) {
	for _, name := range args {
		scriptPorts(ts, false, []string{name + "_PEER", name + "_NATS", name + "_HTTP"})
	}
}

// scriptServe starts one node of a cluster without waiting for it: serve NAME [FLAG...]. The node's
// addresses are in NAME_PEER, NAME_NATS and NAME_HTTP, and stay the same across restarts.
func scriptServe(ts *testscript.TestScript, _ bool, args []string) {
	name := args[0]
	if ts.Getenv(name+"_PEER") == "" {
		scriptAddresses(ts, false, []string{name})
	}
	n := testenv.Node{Name: name, DataDir: ts.MkAbs(name),
		Peer: ts.Getenv(name + "_PEER"), NATS: ts.Getenv(name + "_NATS"), HTTP: ts.Getenv(name + "_HTTP")}
	// A busy test machine must not look like a dead leader.
	launchNode(ts, name, n, append([]string{"--election-timeout-min", "1500ms"}, args[1:]...))
	ts.Setenv("COORDD_NATS_URL", strings.TrimPrefix(ts.Getenv("COORDD_NATS_URL")+","+n.NATSURL(), ","))
}

// scriptReady waits until the node at an HTTP address is ready: ready $HTTP
func scriptReady(ts *testscript.TestScript, _ bool, args []string) {
	var p *testenv.Process // nil unless serve started the node
	for _, v := range scriptNodes.Range {
		if n := v.(testNode); n.HTTP == args[0] {
			p = n.Process
		}
	}
	ts.Check(testenv.WaitReady(args[0], p))
}

// scriptEnd stops a node that serve started: end NAME requires exit code 0, end -kill NAME kills
// it.
func scriptEnd(ts *testscript.TestScript, _ bool, args []string) {
	n := nodeIn(ts, args[len(args)-1])
	if args[0] == "-kill" {
		n.Kill()
		return
	}
	ts.Check(n.Stop())
}

// cable is a proxy to a node. Once cut, it keeps connections open but drops all traffic.
type cable struct {
	to string

	mu  sync.Mutex
	cut bool
}

// scriptCable starts a cable to the script's node and sets a variable to its NATS URL: cable NAME
func scriptCable(ts *testscript.TestScript, _ bool, args []string) {
	u, err := url.Parse(ts.Getenv("COORDD_NATS_URL"))
	ts.Check(err)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	ts.Check(err)
	c := &cable{to: u.Host}
	var wg sync.WaitGroup
	var mu sync.Mutex
	var open []net.Conn
	wg.Go(func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", c.to)
			if err != nil {
				conn.Close()
				continue
			}
			mu.Lock()
			open = append(open, conn, far)
			mu.Unlock()
			wg.Go(func() { c.pass(far, conn) })
			wg.Go(func() { c.pass(conn, far) })
		}
	})
	ts.Defer(func() {
		ln.Close()
		mu.Lock()
		for _, conn := range open {
			conn.Close()
		}
		mu.Unlock()
		wg.Wait()
	})
	ts.Setenv(args[0], "nats://"+ln.Addr().String())
	scriptCommands.Store([2]any{ts, "cable " + args[0]}, c)
}

// otherURLs matches the alternative addresses that a NATS server advertises to clients.
var otherURLs = regexp.MustCompile(`,"connect_urls":\[[^\]]*\]`)

func (c *cable) pass(to, from net.Conn) {
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		c.mu.Lock()
		cut := c.cut
		c.mu.Unlock()
		if err != nil {
			if !cut {
				to.Close()
			}
			return
		}
		b := buf[:n]
		if strings.HasPrefix(string(b), "INFO ") {
			b = otherURLs.ReplaceAll(b, nil)
		}
		if !cut {
			if _, err := to.Write(b); err != nil {
				return
			}
		}
	}
}

// scriptCut permanently cuts a cable: cut NAME
func scriptCut(ts *testscript.TestScript, _ bool, args []string) {
	v, ok := scriptCommands.Load([2]any{ts, "cable " + args[0]})
	if !ok {
		ts.Fatalf("unknown cable %s", args[0])
	}
	c := v.(*cable)
	c.mu.Lock()
	c.cut = true
	c.mu.Unlock()
}
