//go:build pods && linux

package helmtest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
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
		"restore":   map[string]any{"file": filepath.Base(files[0])},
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

// newBackupSite installs a release that retains one backup.
func newBackupSite(t *testing.T) *site {
	s := newSite(t)
	s.deploy(map[string]any{"backup": map[string]any{"enabled": true, "keep": 1}})
	return s
}

func (s *site) backupJob() batchv1.JobSpec {
	return get[*batchv1.CronJob](s.cluster, siteName+"-backup").Spec.JobTemplate.Spec
}

func (s *site) backupPath(name string) string {
	return filepath.Join(s.claimDir(siteName+"-backup"), name)
}

// onlyBackup requires exactly one valid file from the CronJob, and returns its name.
func (s *site) onlyBackup() string {
	s.t.Helper()
	files, err := filepath.Glob(s.backupPath("coordd-*"))
	testenv.Must(s.t, err)
	if len(files) != 1 {
		s.t.Fatalf("the backup volume has %q, want one snapshot", files)
	}
	s.coordd("snapshot", "inspect", files[0])
	return filepath.Base(files[0])
}

// backUp runs the CronJob once, and returns the name of the file.
func (s *site) backUp() string {
	s.t.Helper()
	_, err := s.runJob("backup", s.backupJob())
	testenv.Must(s.t, err)
	return s.onlyBackup()
}

// killWhileWriting runs a pod, and kills the pod while a file matches the pattern. An error means
// that the pod finished first.
func (s *site) killWhileWriting(template corev1.PodTemplateSpec, pattern string) error {
	exists := func() bool {
		files, err := filepath.Glob(pattern)
		testenv.Must(s.t, err)
		return len(files) > 0
	}
	p := s.startPod(fmt.Sprint("interrupted-", len(s.allPods())), template, "")
	for !p.finished() {
		if process := p.process.Load(); process != nil && exists() {
			_ = process.Signal(syscall.SIGKILL) // fails only if the process has exited
		}
		time.Sleep(100 * time.Microsecond)
	}
	if !exists() {
		return errors.New("the pod finished before the interruption: " + p.log())
	}
	return nil
}

func TestPodsBackUpWithMemberDown(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newBackupSite(t)
	h := s.holdLock("held")
	s.takeDown(0)
	file := s.backUp()
	streamed := filepath.Join(t.TempDir(), "backup.snap")
	testenv.Must(t, os.WriteFile(streamed, []byte(s.kubectlExec(1, "snapshot", "save", "-")), 0o600))
	s.coordd("snapshot", "inspect", streamed)
	h.requireHeld()

	s.takeDown(1)
	job := s.backupJob()
	job.BackoffLimit = new(int32(0))
	if _, err := s.runJob("backup", job); !strings.Contains(fmt.Sprint(err), "leader") {
		t.Errorf("a backup without a quorum returned %v, want an error about the missing leader", err)
	}
	if got := s.onlyBackup(); got != file {
		t.Errorf("the volume has %s after a failed backup, want %s", got, file)
	}
}

func TestPodsBackUpAfterInterruption(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newBackupSite(t)
	h := s.holdLock("held")
	var previous string
	s.await("an interrupted backup", func() error {
		previous = s.backUp()
		return s.killWhileWriting(s.backupJob().Template, s.backupPath("*.partial"))
	})
	s.coordd("snapshot", "inspect", s.backupPath(previous))
	h.requireHeld()
	if got := s.backUp(); got == previous {
		t.Errorf("the volume has %s after the retry, want a newer file", got)
	}
	h.requireHeld()
}
