package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

const repository = "../../.."

func TestVersionCopiesAgree(t *testing.T) {
	t.Parallel()
	if _, err := check(repository); err != nil {
		t.Error(err)
	}
}

// scratch copies the files that contain the version, and sets the version in the copies.
func scratch(t *testing.T, version string) string {
	t.Helper()
	root := t.TempDir()
	for _, l := range locations {
		data, err := os.ReadFile(filepath.Join(repository, l.file))
		testenv.Must(t, err)
		write(t, root, l.file, string(data))
	}
	testenv.Must(t, set(root, version))
	return root
}

func write(t *testing.T, root, name, text string) {
	t.Helper()
	name = filepath.Join(root, name)
	testenv.Must(t, os.MkdirAll(filepath.Dir(name), 0o755))
	testenv.Must(t, os.WriteFile(name, []byte(text), 0o644))
}

func TestSetChangesOnlyTheVersion(t *testing.T) {
	t.Parallel()
	const version = "70.8.9-rc.10"
	old, err := check(repository)
	testenv.Must(t, err)
	root := scratch(t, version)
	if got, err := check(root); got != version || err != nil {
		t.Errorf("got %q, %v; want %q", got, err, version)
	}
	for _, l := range locations {
		want, err := os.ReadFile(filepath.Join(repository, l.file))
		testenv.Must(t, err)
		got, err := os.ReadFile(filepath.Join(root, l.file))
		testenv.Must(t, err)
		if strings.ReplaceAll(string(got), version, old) != string(want) {
			t.Errorf("%s has other changes:\n%s", l.file, got)
		}
	}
}

func TestSetRejectsInvalidVersion(t *testing.T) {
	t.Parallel()
	root := scratch(t, "1.2.3")
	for _, version := range []string{"", "v1.2.4", "1.2", "1.02.3", "1.2.3-beta", "1.2.3+build", "1.2.4\n"} {
		if err := set(root, version); err == nil {
			t.Errorf("set accepted %q", version)
		}
	}
	if got, err := check(root); got != "1.2.3" || err != nil {
		t.Errorf("got %q, %v after rejected changes", got, err)
	}
}

func TestCheckNamesWrongCopy(t *testing.T) {
	t.Parallel()
	for _, l := range locations[1:] {
		root := scratch(t, "1.2.3")
		before, _, after, err := l.read(root)
		testenv.Must(t, err)
		for _, text := range []string{before + "1.2.4" + after, ""} {
			write(t, root, l.file, text)
			if _, err := check(root); err == nil || !strings.HasPrefix(err.Error(), l.file) {
				t.Errorf("%s: got %v", l.file, err)
			}
		}
	}
}

func TestCheckTag(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ version, heading, tag, want string }{
		{"1.2.3", "## 1.2.3", "v1.2.3", ""},
		{"1.2.3-rc.1", "## 1.2.3 (unreleased)", "v1.2.3-rc.1", ""},
		{"1.2.3", "## 1.2.3 (unreleased)", "v1.2.3", "CHANGELOG.md"},
		{"1.2.3", "## 1.2.3", "v1.2.4", "VERSION has 1.2.3"},
		{"1.2.3", "## 1.2.3", "1.2.3", "VERSION has 1.2.3"},
		{"1.2.3", "## 1.2.3", "v1.2.3-dirty", "VERSION has 1.2.3"},
		{"1.2.3", "## 1.2.3", "v1.2.3-1-gabcdef0", "VERSION has 1.2.3"},
		{"1.2.3", "## 1.2.3", "", "VERSION has 1.2.3"},
	} {
		root := scratch(t, c.version)
		write(t, root, "CHANGELOG.md", "# Changelog\n\n"+c.heading+"\n")
		err := checkTag(root, c.tag)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
