package node_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/internal/test/testenv"
)

// TestClusterExamples runs the examples that hold an election. They have no "Output" comment,
// because go test would then run them in real time, where a stall changes the leader.
//
// The test replaces os.Stdout and is therefore not parallel.
func TestClusterExamples(t *testing.T) {
	for _, example := range []struct {
		name string
		run  func()
		want string
	}{
		{"ExampleNode_ApplyMembers", ExampleNode_ApplyMembers, "removed n3\n"},
		{"ExampleNode_Propose", ExampleNode_Propose, "leader\n"},
		{"ExampleNode_Forward", ExampleNode_Forward, "1 items\n2 items\n3 items\n"},
		{"ExampleNode_ReadBarrier", ExampleNode_ReadBarrier, "hello\nhello\nhello\n"},
		{"ExampleNode_RequestLeader", ExampleNode_RequestLeader, "the leader received hello\nthe leader received hello\n"},
	} {
		t.Run(example.name, func(t *testing.T) {
			out, err := os.Create(filepath.Join(t.TempDir(), "stdout"))
			testenv.Must(t, err)
			defer out.Close()
			synctest.Test(t, func(*testing.T) {
				stdout := os.Stdout
				defer func() { os.Stdout = stdout }()
				os.Stdout = out
				example.run()
			})
			if got, err := os.ReadFile(out.Name()); err != nil || string(got) != example.want {
				t.Errorf("printed %q, %v; want %q", got, err, example.want)
			}
		})
	}
}
