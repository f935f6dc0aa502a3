package machine

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestSummarizeReadsEverySample(t *testing.T) {
	t.Parallel()
	samples, err := filepath.Glob("testdata/snapshot-v*")
	if err != nil || len(samples) == 0 {
		t.Fatalf("Glob returned %v, %v, want the samples", samples, err)
	}
	for _, sample := range samples {
		data, err := os.ReadFile(sample)
		if err != nil {
			t.Fatal(err)
		}
		restore(t, data)
		if _, err := Summarize(bytes.NewReader(data[:len(data)-1])); !errors.Is(err, ErrSnapshot) {
			t.Errorf("Summarize of the truncated %s returned %v, want ErrSnapshot", sample, err)
		}
	}
}
