package repo

import (
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode"
)

var (
	// links are [text](target) and [text]: target.
	links  = regexp.MustCompile(`\]\(([^()\s]+(?:\([^()\s]*\))?[^()\s]*)\)|(?m:^\[[^\]]+\]: +(\S+)$)`)
	blocks = regexp.MustCompile("(?ms)^```.*?^```$")
	codes  = regexp.MustCompile("`[^`\n]+`")
)

// anchors returns the link anchors that GitHub derives from a document's headings.
func anchors(text string) map[string]bool {
	all := map[string]bool{"": true}
	for line := range strings.Lines(blocks.ReplaceAllString(text, "")) {
		title := strings.TrimLeft(line, "#")
		if title == line || !strings.HasPrefix(title, " ") {
			continue
		}
		title = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`).ReplaceAllString(title, "$1")
		id := strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-', r == '_', unicode.IsLetter(r), unicode.IsDigit(r):
				return unicode.ToLower(r)
			}
			return -1
		}, strings.TrimSpace(title))
		all[id] = true
	}
	return all
}

// dead returns a document's links to missing files or headings.
func dead(name string, read func(path string) (string, error)) (wrong []string) {
	text, err := read(name)
	if err != nil {
		return []string{err.Error()}
	}
	prose := blocks.ReplaceAllString(text, "")
	for _, m := range links.FindAllStringSubmatch(codes.ReplaceAllString(prose, "x"), -1) {
		target := m[1] + m[2]
		u, err := url.Parse(target)
		switch {
		case err != nil || u.Scheme != "" && (u.Scheme != "https" && u.Scheme != "http" || u.Host == ""):
			wrong = append(wrong, target)
			continue
		case u.Scheme != "":
			continue // external links are not fetched
		}
		other := name
		if u.Path != "" {
			other = path.Join(path.Dir(name), u.Path)
		}
		there, err := read(other)
		if err != nil || u.Fragment != "" && !anchors(there)[u.Fragment] {
			wrong = append(wrong, target)
		}
	}
	return wrong
}

// readOrList is like fromRoot, but also accepts directories.
func readOrList(name string) (string, error) {
	if entries, err := filepath.Glob(filepath.Join(top, name, "*")); err == nil && len(entries) > 0 {
		return "", nil
	}
	return fromRoot(name)
}

func TestLinksResolve(t *testing.T) {
	t.Parallel()
	documents := 0
	err := filepath.WalkDir(top, func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && file != top && strings.HasPrefix(d.Name(), ".") {
			return filepath.SkipDir
		}
		if filepath.Ext(file) != ".md" {
			return nil
		}
		documents++
		name, err := filepath.Rel(top, file)
		for _, target := range dead(filepath.ToSlash(name), readOrList) {
			t.Errorf("%s: the link target %s does not exist", name, target)
		}
		return err
	})
	if err != nil || documents < 20 {
		t.Errorf("the walk found %d documents (error: %v), want at least 20", documents, err)
	}
}

// The README links to the index, so every page is two clicks away.
func TestIndexListsEveryPage(t *testing.T) {
	t.Parallel()
	index, err := fromRoot("docs/README.md")
	if err != nil {
		t.Fatal(err)
	}
	err = fs.WalkDir(os.DirFS(filepath.Join(top, "docs")), ".", func(page string, _ fs.DirEntry, err error) error {
		if path.Ext(page) == ".md" && page != "README.md" && !strings.Contains(index, "]("+page+")") {
			t.Errorf("docs/README.md has no link to %s, want one for every page", page)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestLinkCheckDetectsDeadLink(t *testing.T) {
	t.Parallel()
	files := map[string]string{
		"docs/b.md": "# B\n\n## What `c` is, and why (not)\n\n```\n## no heading\n```\n",
		"README.md": "",
	}
	for text, want := range map[string]bool{
		"[b](b.md), [b](b.md#what-c-is-and-why-not), [top](../README.md), [here](#here)\n\n# Here\n": false,
		"[else](https://example.org/x#y), `[no](link)`, `docs/b.md`":                                 false,
		"[b](c.md)":            true,
		"[b](b.md#no-heading)": true,
		"[b](#there)":          true,
		"[b](htps://x.org)":    true,
		"[b][1]\n\n[1]: c.md":  true,
	} {
		read := func(name string) (string, error) {
			if name == "docs/a.md" {
				return text, nil
			}
			if f, ok := files[name]; ok {
				return f, nil
			}
			return "", fs.ErrNotExist
		}
		if got := dead("docs/a.md", read); (len(got) > 0) != want {
			t.Errorf("dead links in %q: got %q, want any: %t", text, got, want)
		}
	}
}

// Help texts, messages, alert annotations and comments cite pages by their path.
func TestSourcesCiteExistingPages(t *testing.T) {
	t.Parallel()
	cited, citations := regexp.MustCompile(`\b(docs/[\w/-]+\.md)(?:#([\w-]+))?`), 0
	for _, dir := range []string{"api", "clients", "cmd", "deploy", "examples", "internal", "pkg"} {
		err := filepath.WalkDir(filepath.Join(top, dir), func(file string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || !notTests(file) || filepath.Ext(file) == ".md" || filepath.Ext(file) == ".pyc" {
				return err
			}
			text, err := os.ReadFile(file)
			for _, m := range cited.FindAllStringSubmatch(string(text), -1) {
				citations++
				if page, err := fromRoot(m[1]); err != nil || !anchors(page)[m[2]] {
					t.Errorf("%s cites %s, which does not exist", file, m[0])
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if citations == 0 {
		t.Error("found no citations")
	}
}

// Released messages, alerts, charts and client READMEs cite these pages, and cannot be corrected.
func TestPagesThatReleasesCiteExist(t *testing.T) {
	t.Parallel()
	for _, citation := range strings.Fields(`
		adapters.md alerts.md audit.md benchmarks.md clients.md deploy.md embedding.md fences.md
		go-client.md guarantees.md ids.md install.md jobs.md kubernetes.md locks.md migrate.md
		protocol.md proxies.md quickstart.md testing-your-code.md upgrade.md reference/settings.md
		kubernetes-backup.md#load-an-off-site-copy kubernetes-backup.md#volume-snapshots
		python-javascript.md#apscheduler python-javascript.md#elections-and-jobs
		python-javascript.md#vendor-one-file security.md#users-of-the-embedded-server`) {
		name, anchor, _ := strings.Cut(citation, "#")
		page, err := fromRoot("docs/" + name)
		if err != nil || !anchors(page)[anchor] {
			t.Errorf("docs/%s does not exist (error: %v), want it, because a release cites it", citation, err)
		}
	}
}
