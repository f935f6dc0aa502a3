//go:build integration

package backup

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/synctrace"
	"github.com/coordd/coordd/pkg/raft"
)

func TestToFileSyncsKeptBackupBeforeReusingItsName(t *testing.T) {
	t.Parallel()
	got := synctrace.Run(t, func(dir string) {
		_, err := saverOf(t, snapshot(t, 1, 1)).ToFile(t.Context(), write(t, dir, "b", snapshot(t, 0xa2, 9)))
		testenv.Must(t, err)
	})
	want := []string{"sync b~N.partial", "rename b." + raft.ClusterID{0xa2}.String(), "sync .", "rename b", "sync ."}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("ToFile made other system calls (-want +got):\n%s", diff)
	}
}
