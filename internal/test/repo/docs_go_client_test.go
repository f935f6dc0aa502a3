package repo

import (
	"regexp"
	"testing"
)

func TestDocsGoClientExcerptsAreCompiled(t *testing.T) {
	t.Parallel()
	checkExcerpts(t, "docs/go-client.md")
	checkExcerpts(t, "docs/reference/fences.md")
}

// TestGuideCoversEveryClientError looks for what package client exports as an error in the table of
// docs/go-client.md.
func TestGuideCoversEveryClientError(t *testing.T) {
	t.Parallel()
	guide, err := fromRoot("docs/go-client.md")
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for name := range names(t, "pkg/client") {
		if !regexp.MustCompile(`^(?:Err[A-Z]\w*|(?:[A-Z]\w*)?Error)$`).MatchString(name) {
			continue
		}
		found++
		if !regexp.MustCompile("(?m)^\\| [^|]*`\\*?" + name + "`").MatchString(guide) {
			t.Errorf("docs/go-client.md does not say what to do about client.%s", name)
		}
	}
	if found < 10 {
		t.Errorf("only %d errors", found)
	}
}

func TestDocsEmbeddingExcerptsAreCompiled(t *testing.T) {
	t.Parallel()
	checkExcerpts(t, "docs/embedding.md")
}

func TestDocsRecipesExcerptsAreCompiled(t *testing.T) {
	t.Parallel()
	checkExcerpts(t, "docs/recipes.md")
}

func TestDocsAdaptersExcerptsAreCompiled(t *testing.T) {
	t.Parallel()
	checkExcerpts(t, "docs/adapters.md")
}
