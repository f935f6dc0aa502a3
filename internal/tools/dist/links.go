package main

import (
	"cmp"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

// repository is where links lead whose targets are not packed.
const repository = "https://github.com/coordd/coordd/blob/"

var (
	// relative are the targets of links in a document that lead to other files, and what follows the file's name.
	relative = regexp.MustCompile(`\]\(([^()\s:#]+)(#[^()\s]*)?\)`)
	// code is left as it is: blocks, and spans in a line.
	code = regexp.MustCompile("(?ms)^```.*?^```$|`[^`\n]+`")
)

// relink has the links in packed documents lead to the files that are packed with them, wherever these stand there, and all others to the
// repository on the web, as of the revision: who has the archive has no clone.
func relink(all []file, revision string) []file {
	names := make(map[string]string) // by where they stand in the repository
	for _, f := range all {
		if f.from != "" {
			names[f.from], names[path.Dir(f.from)] = f.name, path.Dir(f.name)
		}
	}
	out := make([]file, len(all))
	for i, f := range all {
		if out[i] = f; path.Ext(f.name) != ".md" || f.from == "" {
			continue
		}
		text, begin, b := string(f.data), 0, strings.Builder{}
		change := func(prose string) {
			b.WriteString(relative.ReplaceAllStringFunc(prose, func(link string) string {
				m := relative.FindStringSubmatch(link)
				to := path.Join(path.Dir(f.from), m[1])
				name, there := names[to]
				if !there {
					return "](" + repository + cmp.Or(revision, "main") + "/" + to + m[2] + ")"
				}
				below, _ := filepath.Rel(path.Dir(f.name), name) // both are relative
				return "](" + filepath.ToSlash(below) + m[2] + ")"
			}))
		}
		// A span may be a link's text: [`x`](y) is cut in two, and its second half is a link still.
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
