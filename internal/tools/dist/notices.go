package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strings"
)

// noticeFile matches the names of licence and notice files.
var noticeFile = regexp.MustCompile(`(?i)^(un)?(licen[cs]e|copying|notice|copyright|patents)([-.].*)?$`)

// readNotices returns the licences of Go and of all modules in a binary, which must be distributed
// with it.
func readNotices(info *debug.BuildInfo) ([]byte, error) {
	var out bytes.Buffer
	root, err := output("go", "env", "GOROOT")
	if err != nil {
		return nil, err
	}
	if err := addNotices(&out, "Go "+strings.TrimPrefix(info.GoVersion, "go"), strings.TrimSpace(root)); err != nil {
		return nil, err
	}
	args := []string{"list", "-m", "-f", "{{.Dir}}"}
	for _, m := range info.Deps {
		args = append(args, m.Path)
	}
	listed, err := output("go", args...)
	if err != nil {
		return nil, err
	}
	dirs := strings.Split(strings.TrimSpace(listed), "\n")
	if len(dirs) != len(info.Deps) {
		return nil, fmt.Errorf("found %d modules but %d module directories", len(info.Deps), len(dirs))
	}
	for i, m := range info.Deps {
		if !strings.HasSuffix(dirs[i], "@"+m.Version) {
			return nil, fmt.Errorf("the binary contains %s %s, but go.mod requires %s",
				m.Path, m.Version, filepath.Base(dirs[i]))
		}
		if err := addNotices(&out, m.Path+" "+m.Version, dirs[i]); err != nil {
			return nil, err
		}
	}
	return out.Bytes(), nil
}

// addNotices adds the notices in a module's root directory. A module without any cannot be
// distributed.
func addNotices(out *bytes.Buffer, name, dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	found := false
	for _, e := range entries {
		if e.IsDir() || !noticeFile.MatchString(e.Name()) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return err
		}
		found = true
		fmt.Fprintf(out, "==== %s: %s ====\n\n%s\n\n", name, e.Name(), bytes.TrimSpace(text))
	}
	if !found {
		return fmt.Errorf("%s has no licence in %s", name, dir)
	}
	return nil
}

func output(name string, args ...string) (string, error) {
	out, err := exec.Command(name, args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return "", fmt.Errorf("%s %s: %w\n%s", name, args[0], err, exit.Stderr)
	}
	return string(out), err
}
