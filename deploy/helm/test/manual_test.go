package helmtest

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Pages of the manual, relative to repository.
const (
	repository  = "../../../"
	guide       = "docs/kubernetes.md"
	backupGuide = "docs/kubernetes-backup.md"
	recipes     = "docs/recipes.md"
)

var codeBlock = regexp.MustCompile("(?s)```(\\w*)\n(.*?\n) *```")

// manualPages returns the text of every page by its path in the repository.
func manualPages(t *testing.T) map[string]string {
	t.Helper()
	pages := map[string]string{}
	err := fs.WalkDir(os.DirFS(repository), ".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && (entry.Name() == "node_modules" || entry.Name() == ".git" || path == "bin") {
			return fs.SkipDir
		}
		if err != nil || filepath.Ext(path) != ".md" {
			return err
		}
		text, err := os.ReadFile(repository + path)
		pages[path] = string(text)
		return err
	})
	if err != nil {
		t.Fatalf("read the manual: %v", err)
	}
	return pages
}

// documentedBlock returns the first code block of a page that contains the marker.
func documentedBlock(t *testing.T, page, marker string) string {
	t.Helper()
	for _, block := range codeBlock.FindAllStringSubmatch(manualPages(t)[page], -1) {
		if strings.Contains(block[2], marker) {
			return block[2]
		}
	}
	t.Fatalf("%s has no code block with %q, want one", page, marker)
	return ""
}

// A resolver also tries such a name in the search domains of the node.
var relativeAddress = regexp.MustCompile(`[\w$().-]+\.svc\.cluster\.local[:/]\S*`)

func TestAddressesNeedNoSearchDomain(t *testing.T) {
	t.Parallel()
	texts := manualPages(t)
	for _, set := range []string{"insecure=true", setSecure + "," + setOptional + ",upgrade.finish=v1,image.tag=v1"} {
		m := releaseWith(t, set).mustRender(t)
		texts["the notes of --set "+set] = m.Notes
		for name, template := range allPodTemplates(m) {
			c := template.Spec.Containers[0]
			var words []string
			for _, arg := range c.Args {
				// Members store or advertise these addresses, and the product completes them itself.
				if !strings.HasPrefix(arg, "--peers=") && !strings.Contains(arg, "-advertise=") {
					words = append(words, arg)
				}
			}
			for _, variable := range c.Env {
				words = append(words, variable.Value)
			}
			texts["the pod "+name+" of --set "+set] = strings.Join(words, " ")
		}
	}
	for source, text := range texts {
		if address := relativeAddress.FindString(text); address != "" {
			t.Errorf("%s has the address %s, want a dot after the name", source, address)
		}
	}
}
