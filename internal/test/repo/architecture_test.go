package repo

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// treeEntry matches a line that starts an entry of the source tree: its indent and its folder.
	treeEntry = regexp.MustCompile(`^( {0,4})([\w/]+)/(?: +|$)`)
	// folderWord matches a folder in an entry's description.
	folderWord = regexp.MustCompile(`(?:^| )(\w+)/`)
)

// foldersOfTree returns the folders that a source tree names. A description names the entry's
// subfolders.
func foldersOfTree(tree string) (folders []string) {
	var parents []string
	for line := range strings.SplitSeq(tree, "\n") {
		if entry := treeEntry.FindStringSubmatch(line); entry != nil {
			parents = append(parents[:len(entry[1])/2], entry[2])
			folders = append(folders, path.Join(parents...))
			line = line[len(entry[0]):]
		}
		for _, word := range folderWord.FindAllStringSubmatch(line, -1) {
			folders = append(folders, path.Join(path.Join(parents...), word[1]))
		}
	}
	return folders
}

func TestArchitectureMatchesSourceTree(t *testing.T) {
	t.Parallel()
	const name = "docs/internals/architecture.md"
	page, err := fromRoot(name)
	if err != nil {
		t.Fatal(err)
	}
	named := foldersOfTree(blocks.FindString(page[strings.Index(page, "## Source tree"):]))
	for _, dir := range named {
		if _, err := os.Stat(filepath.Join(top, dir)); err != nil {
			t.Errorf("%s names %s, which does not exist", name, dir)
		}
	}
	depths := map[string]int{"pkg": 2, "internal": 3}
	for _, p := range packages(t) {
		parts := strings.Split(strings.TrimPrefix(p.ImportPath, module+"/"), "/")
		dir := path.Join(parts[:min(len(parts), depths[parts[0]])]...)
		if dir != "" && !slices.Contains(named, dir) {
			t.Errorf("%s lacks the folder %s", name, dir)
		}
	}
}

func TestPackagesHaveDocFile(t *testing.T) {
	t.Parallel()
	for _, p := range packages(t) {
		dir := strings.TrimPrefix(p.ImportPath, module+"/")
		if !(part{"api", "internal", "pkg"}).contains(dir) {
			continue
		}
		text, err := fromRoot(path.Join(dir, "doc.go"))
		if err != nil || !strings.Contains("\n"+text, "\n// ") {
			t.Errorf("%s has no package comment in doc.go (%v), want one that states the package's job", dir, err)
		}
	}
}
