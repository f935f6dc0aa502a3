package repo

import "testing"

func TestDocsShardsExcerptsAreCompiled(t *testing.T) {
	t.Parallel()
	if n, _ := checkExcerpts(t, "docs/shards.md"); n < 2 {
		t.Errorf("%d Go blocks; want at least 2", n)
	}
}
