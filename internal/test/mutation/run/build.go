package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"

	"github.com/coordd/coordd/internal/test/mutation"
)

const module = "github.com/coordd/coordd"

// executor runs the test binary of a package as the given mutant, or intact if mutant is empty, and
// returns its output. Failing tests and panics are not errors.
type executor func(ctx context.Context, pkg, mutant string, args ...string) (string, error)

// build compiles the tests of pkgs, with all patches applied, into dir.
func build(ctx context.Context, top, dir string, pkgs []string) (executor, error) {
	overlay, err := mutation.Overlay(top, dir)
	if err != nil {
		return nil, err
	}
	// Killers may be in either tier. Go does not cache the link step, which -s -w shortens.
	cmd := exec.CommandContext(ctx, "go", "test", "-c", "-tags=integration", "-vet=off",
		"-ldflags=-s -w", "-overlay", overlay, "-o", dir+string(filepath.Separator))
	cmd.Dir = top
	for _, pkg := range pkgs {
		cmd.Args = append(cmd.Args, module+"/"+pkg)
	}
	if len(pkgs) > 0 {
		if out, err := cmd.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("building the tests: %w\n%s", err, out)
		}
	}
	binary := func(pkg string) string { return filepath.Join(dir, path.Base(pkg)+".test") }
	usesRapid := map[string]bool{}
	for _, pkg := range pkgs {
		data, err := os.ReadFile(binary(pkg))
		if err != nil {
			return nil, err
		}
		usesRapid[pkg] = bytes.Contains(data, []byte("rapid.nofailfile"))
	}
	return func(ctx context.Context, pkg, mutant string, args ...string) (string, error) {
		cmd := exec.CommandContext(ctx, binary(pkg), args...)
		if usesRapid[pkg] { // a mutant's counterexample is not worth saving or shrinking
			cmd.Args = append(cmd.Args, "-rapid.nofailfile", "-rapid.shrinktime=0s")
		}
		cmd.Dir = filepath.Join(top, filepath.FromSlash(pkg))
		// TMPDIR collects what a test leaves behind when an invariant panics.
		cmd.Env = append(cmd.Environ(), mutation.Variable+"="+mutant, mutation.LegacyVariable+"=", "TMPDIR="+dir)
		if pkg == simulator.pkg || pkg == explorer.pkg {
			cmd.Env = append(cmd.Env, "GOMAXPROCS=1") // run the seeds in order
		}
		out, err := cmd.CombinedOutput()
		if code := cmd.ProcessState.ExitCode(); err != nil && code != 1 && code != 2 {
			return "", fmt.Errorf("%s: %w: %s", pkg, err, shorten(string(out)))
		}
		return string(out), nil
	}, nil
}

var errMissing = errors.New("killer no longer exists")

// checkDeclared returns an error unless the sources declare the top-level function of a named test.
func checkDeclared(top, name string) error {
	pkg, test := mutation.SplitTest(name)
	function, _, _ := strings.Cut(test, "/")
	dir := filepath.Join(top, filepath.FromSlash(pkg))
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	for _, file := range files {
		if !strings.HasSuffix(file.Name(), "_test.go") {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, file.Name()))
		if err != nil {
			return err
		}
		if bytes.Contains(text, []byte("\nfunc "+function+"(")) {
			return nil
		}
	}
	return errMissing
}
