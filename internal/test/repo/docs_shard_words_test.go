package repo

import (
	"path/filepath"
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

// The API's other values may appear only as code, and the console defines no labels of its own.
func TestShardTextsUseOnlyTheStatusWords(t *testing.T) {
	t.Parallel()
	retired := regexp.MustCompile(`(?i)\b(stalled|unresponsive|crash-looping|broken|healthy worker)s?\b`)
	code := regexp.MustCompile("`[^`]*`")
	for _, page := range []string{
		"shards", "cli", "console", "alerts", "monitoring", "troubleshooting", "guarantees",
		"reference/shards", "reference/monitoring", "reference/failures",
	} {
		aboutShards := false
		for line := range strings.Lines(readShardSource(t, "docs/"+page+".md")) {
			mentionsShards := strings.Contains(strings.ToLower(line), "shard")
			if strings.HasPrefix(line, "#") {
				aboutShards = strings.HasSuffix(page, "shards") || mentionsShards
			}
			if word := retired.FindString(code.ReplaceAllString(line, "")); word != "" && (aboutShards || mentionsShards) {
				t.Errorf("docs/%s.md uses %q, want a status word of docs/shards.md: %s", page, word, line)
			}
		}
	}
	scripts, err := filepath.Glob("../../daemon/console/page/shard_*.js")
	if err != nil || len(scripts) == 0 {
		t.Fatalf("Glob returned %v and %v, want the console's scripts", scripts, err)
	}
	literal := regexp.MustCompile(`'[^'\n]*'`)
	for _, script := range scripts {
		name := filepath.Base(script)
		if name == "shard_words.js" {
			continue
		}
		text := readShardSource(t, "internal/daemon/console/page/"+name)
		if word := retired.FindString(strings.Join(literal.FindAllString(text, -1), " ")); word != "" {
			t.Errorf("%s shows %q, want a word of shard_words.js", name, word)
		}
		if strings.Contains(text, "symbol:") {
			t.Errorf("%s defines a label, want all labels in shard_words.js", name)
		}
	}
}
