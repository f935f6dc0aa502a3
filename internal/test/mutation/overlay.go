package mutation

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// importLine is appended to the package clause of each patched file.
const importLine = `import "github.com/coordd/coordd/internal/test/mutation"`

// Overlay writes patched copies of the product's sources into dir and returns the file to pass to
// `go build -overlay`. top is the module root. Go's build cache keys on the content of the copies,
// so builds share their results even if dir differs.
func Overlay(top, dir string) (file string, err error) {
	set, err := parse(patches)
	if err != nil {
		return "", err
	}
	return overlay(top, dir, set.hunks)
}

func overlay(top, dir string, hunks []hunk) (file string, err error) {
	if top, err = filepath.Abs(top); err != nil {
		return "", err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	bySource := map[string][]hunk{}
	for _, h := range hunks {
		bySource[h.source] = append(bySource[h.source], h)
	}
	replace := map[string]string{}
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(bySource)) {
		from, to := filepath.Join(top, filepath.FromSlash(name)), filepath.Join(dir, copyName(name))
		source, err := os.ReadFile(from)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", bySource[name][0].section, err))
			continue
		}
		text, err := patched(string(source), bySource[name])
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", name, err))
			continue
		}
		if err := os.WriteFile(to, []byte(text), 0o600); err != nil {
			return "", err
		}
		replace[from] = to
	}
	if len(errs) > 0 {
		return "", errors.Join(errs...)
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	file = filepath.Join(dir, "overlay.json")
	return file, os.WriteFile(file, list, 0o600)
}

// copyName returns the file name of the patched copy of a source file.
func copyName(source string) string { return strings.ReplaceAll(source, "/", "+") }

// edit replaces the lines [from, to) of a source file.
type edit struct {
	section  string
	from, to int
	lines    []string
}

// patched applies hunks to source. Each hunk is located in the unpatched text, so hunks are
// independent of each other.
func patched(source string, hunks []hunk) (string, error) {
	lines := strings.SplitAfter(source, "\n")
	var edits []edit
	var errs []error
	for _, h := range hunks {
		at := h.find(lines)
		if at < 0 {
			errs = append(errs, fmt.Errorf("%s does not apply near line %d: update the hunk:\n%s",
				h.section, h.line, strings.Join(h.lines, "\n")))
			continue
		}
		edits = append(edits, h.edits(at)...)
	}
	slices.SortStableFunc(edits, func(a, b edit) int { return cmp.Or(a.from-b.from, a.to-b.to) })
	var out strings.Builder
	next := 0
	for i, e := range edits {
		if e.from < next {
			errs = append(errs, fmt.Errorf("%s and %s change the same line %d: merge their hunks",
				edits[i-1].section, e.section, e.from+1))
			continue
		}
		out.WriteString(strings.Join(lines[next:e.from], ""))
		for _, line := range e.lines {
			out.WriteString(line + "\n")
		}
		next = e.to
	}
	out.WriteString(strings.Join(lines[next:], ""))
	text := out.String()
	if !strings.Contains(text, importLine[len("import "):]) {
		begin := strings.Index("\n"+text, "\npackage ")
		end := begin + strings.Index(text[begin:], "\n")
		text = text[:end] + "; " + importLine + text[end:]
	}
	return text, errors.Join(errs...)
}

// find returns the index of the match that is nearest to the hunk's line number, or -1.
func (h *hunk) find(lines []string) (at int) {
	var before []string
	for _, line := range h.lines {
		if line[0] != '+' {
			before = append(before, line[1:]+"\n")
		}
	}
	at = -1
	for i := 0; i+len(before) <= len(lines); i++ {
		if slices.Equal(lines[i:i+len(before)], before) && (at < 0 || abs(i+1-h.line) < abs(at+1-h.line)) {
			at = i
		}
	}
	return at
}

func abs(n int) int { return max(n, -n) }

// edits returns the changes of a hunk that matches at the given index, without the context lines.
func (h *hunk) edits(at int) (edits []edit) {
	open := false
	for _, line := range h.lines {
		if line[0] == ' ' {
			open = false
			at++
			continue
		}
		if !open {
			edits, open = append(edits, edit{section: h.section, from: at, to: at}), true
		}
		last := &edits[len(edits)-1]
		if line[0] == '-' {
			at++
			last.to = at
		} else {
			last.lines = append(last.lines, line[1:])
		}
	}
	return edits
}
