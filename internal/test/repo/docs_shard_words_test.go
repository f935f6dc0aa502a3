package repo

import (
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const maxShardWords = 8

func readShardSource(t *testing.T, path string) string {
	t.Helper()
	text, err := fromRoot(path)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// shardWords maps the first group of each match of row to the values that its second group quotes.
func shardWords(text, row string) map[string][]string {
	words := map[string][]string{}
	for _, match := range regexp.MustCompile(row).FindAllStringSubmatch(text, -1) {
		words[strings.ToLower(match[1])] = regexp.MustCompile(`\w+`).FindAllString(match[2], -1)
	}
	return words
}

func TestShardWordsAreFewAndMatchTheManual(t *testing.T) {
	t.Parallel()
	console := shardWords(readShardSource(t, "internal/daemon/console/page/shard_words.js"), `text: '(.+?)'.*values: \[(.*)\]`)
	manual := shardWords(readShardSource(t, "docs/shards.md"), "(?m)^\\| \\*\\*(.+?)\\*\\* \\|.*\\| (`.*`) \\|$")
	if len(console) == 0 || len(console) > maxShardWords {
		t.Errorf("the console has %d status words for shards, want 1 to %d", len(console), maxShardWords)
	}
	if diff := cmp.Diff(console, manual); diff != "" {
		t.Errorf("the status words differ (-console +manual):\n%s", diff)
	}
}
