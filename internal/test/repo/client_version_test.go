//go:build integration && unix

package repo

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The test replays the life of an adapter in a small repository. Each step runs shell commands, then
// `client-version.sh check`, which must pass or print the given text.
func TestClientVersionCheck(t *testing.T) {
	t.Parallel()
	script, err := filepath.Abs(filepath.Join(top, "internal/tools/client-version.sh"))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	run := func(commands string) (string, error) {
		cmd := exec.Command("bash", "-ec", `commit() { git add -A; git -c user.name=test -c user.email=test@example.com commit -qm change; }
			a=pkg/client/adapter; `+commands)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "script="+script, "GOPROXY=off", "GIT_CONFIG_GLOBAL="+os.DevNull, "TZ=Asia/Tokyo", "GIT_COMMITTER_DATE=2026-01-02T03:04:05Z")
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	for _, step := range []struct{ name, commands, skip, want string }{
		{name: "placeholder version", want: "not in the history", commands: `
			git init -q; mkdir -p $a pkg/client/fence; touch go.sum $a/go.sum
			printf 'module example.com/m\ngo 1.26\n' >go.mod
			printf 'module example.com/m/%s\ngo 1.26\nrequire example.com/m v0.0.0\nreplace example.com/m => ../../..\n' $a >$a/go.mod
			echo 'package fence' >pkg/client/fence/f.go
			echo 'package client; const Old = 1' >pkg/client/c.go
			echo 'package adapter; import "example.com/m/pkg/client"; const _ = client.Old' >$a/a.go
			commit`},
		{name: "set", commands: `"$script" set; grep "v0.0.0-20260102030405-$(git rev-parse --short=12 HEAD)" $a/go.mod; commit`},
		{name: "only the module changes", commands: `echo 'const B = 1' >>$a/a.go; commit`},
		{name: "only the client and a test change", commands: `echo 'const New = 1' >>pkg/client/c.go; echo 'package adapter' >$a/a_test.go; commit`},
		{name: "uncommitted use of a new name", want: "undefined: client.New", commands: `echo 'const _ = client.New' >>$a/a.go`},
		{name: "the same without a build", skip: "adapter"},
		{name: "committed, without a build", skip: "adapter", want: "against a newer client", commands: `commit`},
		{name: "set again", commands: `"$script" set; commit`},
		{name: "wrong time", want: "that commit's version is", commands: `sed -i.old s/-2026/-2025/ $a/go.mod; rm $a/go.mod.old`},
		{name: "at a tag", commands: `git tag v0.3.0; "$script" set; grep 'm v0.3.0$' $a/go.mod; commit`},
		{name: "after a tag", commands: `"$script" set; grep 'm v0.3.1-0.20260102030405-' $a/go.mod`},
		{name: "rewritten commit", want: "not in the history", commands: `git reset -q --soft HEAD~; commit`},
	} {
		if out, err := run(step.commands); err != nil {
			t.Fatalf("%s: %v\n%s", step.name, err, out)
		}
		out, err := run(`"$script" check ` + step.skip)
		if (err == nil) != (step.want == "") || !strings.Contains(out, step.want) {
			t.Fatalf("%s: got %v, want %q:\n%s", step.name, err, step.want, out)
		}
	}
}
