package gateway

import (
	"strings"
	"testing"
)

func TestMetadataText(t *testing.T) {
	for text, want := range map[string]string{
		"note=one, two,zone=a": `{"note":"one, two","zone":"a"}`,
		"a=1,b=2,":             `{"a":"1","b":"2"}`,
		// These keep the meaning that they have in 0.4.0.
		`a=1, b="2"`: `{" b":"\"2\"","a":"1"}`,
		"a=1,a=2":    `{"a":"2"}`,
	} {
		got, err := kind{mapping: true}.json("metadata", []string{text})
		if err != nil || string(got) != want {
			t.Errorf("parsing %q returned %s, %v; want %s", text, got, err, want)
		}
	}
	for _, text := range []string{"", ",", "x", "x,a=1", "a=1" + strings.Repeat(",", 1<<20)} {
		got, err := kind{mapping: true}.json("metadata", []string{text})
		if err == nil {
			t.Errorf("parsing %.20q returned %s, want an error", text, got)
		}
	}
}
