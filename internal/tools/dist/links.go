package main

import (
	"cmp"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

// repository is the base URL for links to files that are not in the archive.
const repository = "https://github.com/coordd/coordd/blob/"

var (
	// relative matches a link to another file, and its fragment.
	relative = regexp.MustCompile(`\]\(([^()\s:#]+)(#[^()\s]*)?\)`)
	// code matches code blocks and spans, which are left unchanged.
	code = regexp.MustCompile("(?ms)^```.*?^```$|`[^`\n]+`")
)

// relink rewrites the links in packed documents. Links to packed files point into the archive; all
// others point to the web repository at revision, because users of an archive have no clone.
func relink(all []file, revision string) []file {
	names := make(map[string]string) // keyed by repository path
	for _, f := range all {
		if f.from != "" {
			names[f.from] = f.name
			names[path.Dir(f.from)] = path.Dir(f.name)
		}
	}
	out := make([]file, len(all))
	for i, f := range all {
		out[i] = f
		if path.Ext(f.name) != ".md" || f.from == "" {
			continue
		}
		text := string(f.data)
		begin := 0
		var b strings.Builder
		change := func(prose string) {
			b.WriteString(relative.ReplaceAllStringFunc(prose, func(link string) string {
				m := relative.FindStringSubmatch(link)
				to := path.Join(path.Dir(f.from), m[1])
				name, found := names[to]
				if !found {
					return "](" + repository + cmp.Or(revision, "main") + "/" + to + m[2] + ")"
				}
				below, _ := filepath.Rel(path.Dir(f.name), name) // both are relative
				return "](" + filepath.ToSlash(below) + m[2] + ")"
			}))
		}
		// A code span may be a link's text: [`x`](y) is split in two, and the second half is still
		// a link.
		for _, c := range code.FindAllStringIndex(text, -1) {
			change(text[begin:c[0]])
			b.WriteString(text[c[0]:c[1]])
			begin = c[1]
		}
		change(text[begin:])
		out[i].data = []byte(b.String())
	}
	return out
}
