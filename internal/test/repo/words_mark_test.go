package repo

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// markSynonym also matches across the line break of a comment or a paragraph.
var markSynonym = regexp.MustCompile(`(?i)\b(completion|done)[-\s/#*]+(records?|markers?)\b`)

// releasedUnmarkOutput is matched by scripts, so `lock unmark` keeps printing it.
const releasedUnmarkOutput = "completion records deleted: "

func markSynonyms(text string) []string {
	text = strings.ReplaceAll(text, releasedUnmarkOutput, "")
	return slices.DeleteFunc(markSynonym.FindAllString(text, -1), func(match string) bool {
		return strings.HasPrefix(match, "Done records") // the godoc of a method
	})
}

func TestMarkHasOneName(t *testing.T) {
	t.Parallel()
	if got := markSynonyms("// a completion\n// record, or done marker"); len(got) != 2 {
		t.Fatalf("markSynonyms returned %q, want both synonyms", got)
	}
	extensions := strings.Fields(".md .go .proto .py .js .cjs .mjs .cts .html .json .yml")
	exempt := []string{"CHANGELOG.md", "CONTRIBUTING.md", "internal/test/repo/words_mark_test.go"}
	for _, name := range sourceTree(t) {
		if !slices.Contains(extensions, path.Ext(name)) || slices.Contains(exempt, name) {
			continue
		}
		text, err := fromRoot(name)
		if err != nil {
			t.Fatalf("reading %s: %v", name, err)
		}
		for _, synonym := range markSynonyms(text) {
			t.Errorf("%s has %q, want the word mark", name, synonym)
		}
	}
}
