package mutation

import (
	"cmp"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// patchDir is the directory of the patch files, relative to the module root.
const patchDir = "internal/test/mutation/patches"

// corePatch holds the mutants of the Raft core, which is all that the explorer runs.
const corePatch = "pkg-raft.patch"

//go:embed patches/*.patch
var patches embed.FS

// Mutant is the content of one header in a patch file.
type Mutant struct {
	Name         string
	Rule         string   // the design rule that requires the safety check
	Effect       string   // what the code does without the check
	Simulated    bool     // the simulator runs the mutated code
	Seed         uint64   // a simulator seed that kills the mutant, or 0
	ExplorerSeed uint64   // an explorer seed that kills the mutant, or 0
	Explored     bool     // the explorer runs the mutated code
	Tests        []string // tests that kill the mutant: package.TestName or package.TestName/subtest
}

func (m *Mutant) hasKiller() bool { return m.Seed != 0 || m.ExplorerSeed != 0 || len(m.Tests) > 0 }

// All returns all mutants, in the order of the patch files.
func All() ([]Mutant, error) {
	set, err := parse(patches)
	if err != nil {
		return nil, err
	}
	mutants := make([]Mutant, len(set.headers))
	for i, h := range set.headers {
		mutants[i] = h.Mutant
	}
	return mutants, nil
}

// RecordSeed rewrites the seed in the header of a simulated mutant; 0 removes the seed. top is the
// module root. Calls must not run concurrently.
func RecordSeed(top, name string, seed uint64) error {
	return editHeader(top, name, func(h *header, lines []string) []string {
		h.Seed = seed
		lines[h.simulatorLine-1] = "simulator: reached"
		if seed != 0 {
			lines[h.simulatorLine-1] = fmt.Sprintf("simulator: seed %d", seed)
		}
		return lines
	})
}

// RecordExplorerSeed is like [RecordSeed], for the explorer's seed.
func RecordExplorerSeed(top, name string, seed uint64) error {
	return editHeader(top, name, func(h *header, lines []string) []string {
		h.ExplorerSeed = seed
		var field []string
		if seed != 0 {
			field = []string{fmt.Sprintf("explorer:  seed %d", seed)}
		}
		if h.explorerLine == 0 {
			return slices.Insert(lines, h.simulatorLine, field...)
		}
		return slices.Replace(lines, h.explorerLine-1, h.explorerLine, field...)
	})
}

// editHeader rewrites a mutant's patch file, unless the edit leaves the header without a killer.
func editHeader(top, name string, edit func(h *header, lines []string) []string) error {
	dir := filepath.Join(top, filepath.FromSlash(patchDir))
	set, err := parse(os.DirFS(filepath.Dir(dir)))
	if err != nil {
		return err
	}
	i := slices.IndexFunc(set.headers, func(h *header) bool { return h.Name == name })
	if i < 0 {
		return fmt.Errorf("unknown mutant %q", name)
	}
	h := set.headers[i]
	file := filepath.Join(dir, h.file)
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	lines := edit(h, strings.Split(string(text), "\n"))
	if !h.hasKiller() {
		return fmt.Errorf("cannot remove the seed of %s: the mutant has no other killer", name)
	}
	return os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o644)
}

// SplitTest splits package.TestName/subtest into the package directory and the rest. Both results
// are empty if the name has another form.
func SplitTest(name string) (pkg, test string) {
	i := strings.Index(name, ".Test")
	if i <= 0 {
		return "", ""
	}
	return name[:i], name[i+1:]
}

// patchSet is the content of all patch files.
type patchSet struct {
	headers []*header
	hunks   []hunk
}

// header is a Mutant and its position. A section is a stack of headers, or a comment, together
// with the hunks below.
type header struct {
	Mutant
	file          string
	line          int
	simulatorLine int
	explorerLine  int
	section       string
}

// hunk is one change to a source file.
type hunk struct {
	section string   // patch file and line where the section starts
	source  string   // the file to change, relative to the module root
	line    int      // approximate position in the source file, from 1
	lines   []string // each begins with ' ', '-' or '+'
}

// parse reads and validates patches/*.patch.
func parse(fsys fs.FS) (*patchSet, error) {
	files, err := fs.Glob(fsys, "patches/*.patch")
	if err != nil {
		return nil, err
	}
	set := new(patchSet)
	for _, file := range files {
		text, err := fs.ReadFile(fsys, file)
		if err != nil {
			return nil, err
		}
		p := fileParser{set: set, file: path.Base(file)}
		for line := range strings.Lines(string(text)) {
			p.line++
			if err := p.parseLine(strings.TrimSuffix(line, "\n")); err != nil {
				return nil, fmt.Errorf("%s:%d: %w", p.file, p.line, err)
			}
		}
	}
	return set, set.validate()
}

// fileParser adds the lines of one patch file to a patchSet.
type fileParser struct {
	set     *patchSet
	file    string
	line    int
	section string
	header  *header // the header being read, or nil
	source  string  // from the section's last +++ line
	inHunk  bool
	blanks  int // empty lines since the last other line
}

func (p *fileParser) parseLine(line string) error {
	if line == "" {
		p.blanks++
		return nil
	}
	blanks := p.blanks
	p.blanks = 0
	if p.section == "" || p.source != "" && !strings.ContainsAny(line[:1], " -+@") {
		p.section, p.source, p.inHunk = fmt.Sprintf("%s:%d", p.file, p.line), "", false
	}
	switch {
	case line[0] == '#':
	case strings.HasPrefix(line, "--- a/"):
		p.header, p.inHunk = nil, false
	case strings.HasPrefix(line, "+++ b/"):
		p.source = strings.TrimPrefix(line, "+++ b/")
		if want := strings.ReplaceAll(path.Dir(p.source), "/", "-") + ".patch"; want != p.file {
			return fmt.Errorf("hunks for %s belong in %s", p.source, want)
		}
	case strings.HasPrefix(line, "@@ -"):
		h := hunk{section: p.section, source: p.source}
		if _, err := fmt.Sscanf(line, "@@ -%d", &h.line); err != nil {
			return fmt.Errorf("invalid hunk header %q", line)
		}
		if h.source == "" {
			return errors.New("hunk has no +++ line above it")
		}
		p.set.hunks, p.inHunk = append(p.set.hunks, h), true
	case p.inHunk && line[0] != '@':
		// Empty lines inside a hunk are context lines whose space an editor has stripped.
		h := &p.set.hunks[len(p.set.hunks)-1]
		h.lines = append(append(h.lines, slices.Repeat([]string{" "}, blanks)...), line)
	default:
		return p.parseField(line)
	}
	return nil
}

func (p *fileParser) parseField(line string) error {
	key, value, _ := strings.Cut(line, ":")
	value = strings.TrimSpace(value)
	h := p.header
	switch {
	case key == "mutant":
		if value == "" || strings.Trim(value, "abcdefghijklmnopqrstuvwxyz0123456789-") != "" {
			return fmt.Errorf("invalid mutant name %q: use lowercase letters, digits and hyphens", value)
		}
		p.header = &header{Mutant: Mutant{Name: value}, file: p.file, line: p.line, section: p.section}
		p.header.Explored = p.file == corePatch
		p.set.headers = append(p.set.headers, p.header)
	case h == nil:
		return fmt.Errorf("unexpected line %q outside a header or hunk", line)
	case key == "rule" && h.Rule == "":
		h.Rule = value
	case key == "effect" && h.Effect == "":
		h.Effect = value
	case key == "simulator" && h.simulatorLine == 0:
		h.simulatorLine, h.Simulated = p.line, value != "not reached"
		if value == "reached" || value == "not reached" {
			break
		}
		h.Seed = parseSeed(value)
		if h.Seed == 0 {
			return fmt.Errorf(`invalid simulator %q: must be "seed N", "reached" or "not reached"`, value)
		}
	case key == "explorer" && h.explorerLine == 0:
		h.explorerLine = p.line
		h.ExplorerSeed = parseSeed(value)
		if h.ExplorerSeed == 0 {
			return fmt.Errorf(`invalid explorer %q: must be "seed N"`, value)
		}
	case key == "test":
		if pkg, _ := SplitTest(value); pkg == "" {
			return fmt.Errorf("invalid test %q: must be package.TestName", value)
		}
		h.Tests = append(h.Tests, value)
	default:
		return fmt.Errorf("unknown or repeated field %q", key)
	}
	return nil
}

// parseSeed returns the number in "seed N", or 0 for any other value.
func parseSeed(value string) uint64 {
	number, ok := strings.CutPrefix(value, "seed ")
	seed, err := strconv.ParseUint(number, 10, 64)
	if !ok || err != nil {
		return 0
	}
	return seed
}

// validate checks that the headers are complete and agree with the hunks.
func (s *patchSet) validate() error {
	var errs []error
	type use struct{ section, name string }
	used, described := map[use]bool{}, map[string]*header{}
	for _, h := range s.headers {
		described[h.Name] = cmp.Or(described[h.Name], h)
	}
	for _, h := range s.hunks {
		for _, name := range h.mutants() {
			used[use{h.section, name}] = true
			if described[name] == nil {
				errs = append(errs, fmt.Errorf("%s: hunk uses mutant %s, which has no header", h.section, name))
			}
		}
	}
	for _, h := range s.headers {
		problem := ""
		switch first := described[h.Name]; {
		case first != h:
			problem = fmt.Sprintf("is already described at %s:%d", first.file, first.line)
		case h.Rule == "":
			problem = "has no rule"
		case h.Effect == "":
			problem = "has no effect"
		case h.simulatorLine == 0:
			problem = "has no simulator field"
		case !h.hasKiller():
			problem = "has no killer: add a seed or a test"
		case !used[use{h.section, h.Name}]:
			problem = fmt.Sprintf("has no hunk below its header that calls mutation.Active(%q)", h.Name)
		default:
			continue
		}
		errs = append(errs, fmt.Errorf("%s:%d: mutant %s %s", h.file, h.line, h.Name, problem))
	}
	return errors.Join(errs...)
}

// mutants returns the arguments of the calls to Active that the hunk adds. An argument that is not
// a string literal is returned in parentheses, so that it matches no header.
func (h *hunk) mutants() (names []string) {
	for _, line := range h.lines {
		if line[0] != '+' {
			continue
		}
		for _, call := range strings.Split(line, "mutation.Active(")[1:] {
			arg, _, _ := strings.Cut(call, ")")
			name, err := strconv.Unquote(arg)
			if err != nil {
				name = "(" + arg + ")"
			}
			names = append(names, name)
		}
	}
	return names
}
