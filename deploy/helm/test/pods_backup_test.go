//go:build pods && linux

package helmtest

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	batchv1 "k8s.io/api/batch/v1"
)

func TestPodsBackUpAndRestore(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.deploy(map[string]any{"backup": map[string]any{"enabled": true, "keep": 1}})
	id, cron := s.clusterID(0), list[*batchv1.CronJob](s.cluster)[0]
	var fence uint64
	for _, lock := range []string{"first", "second"} {
		fence = s.holdLock(lock).lock.Fence()
		_, err := s.runJob(cron.Name, cron.Spec.JobTemplate.Spec)
		testenv.Must(t, err)
	}
	files, _ := filepath.Glob(filepath.Join(s.claimDir(siteName+"-backup"), "*.*")) // the pattern is valid
	if len(files) != 1 {
		t.Fatalf("the backup volume has %q, want one snapshot", files)
	}
	var summary struct {
		ClusterID    string `json:"cluster_id"`
		Locks, Fence string
	}
	testenv.Must(t, json.Unmarshal([]byte(s.coordd("snapshot", "inspect", "-o", "json", files[0])), &summary))
	if summary.ClusterID != id || summary.Locks != "2" || summary.Fence != fmt.Sprint(fence) {
		t.Fatalf("the snapshot has %+v, want cluster %s, 2 locks and fencing token %d", summary, id, fence)
	}

	s.suspend(0, 1, 2)
	restore := map[string]any{
		"bootstrap": map[string]any{"joinOnly": true},
		"restore":   map[string]any{"file": filepath.Base(files[0]), "domain": 40001},
	}
	s.rejects(restore, "delete all data claims first")
	for i := range 3 {
		s.deleteClaim(claimName(i))
	}
	testenv.Must(t, s.helm(restore))
	s.deploy(map[string]any{"restore": map[string]any{}})
	s.awaitVoters(3)
	if got := s.holdLock("third").lock.Fence(); got <= fence || s.clusterID(2) == id {
		t.Errorf("fencing token %d of cluster %s follows %d of cluster %s", got, s.clusterID(2), fence, id)
	}
}
