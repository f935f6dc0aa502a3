//go:build pods && linux

package helmtest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// Parts of the commands in docs/kubernetes-backup.md.
const (
	listBackups    = "coordd snapshot ls /backup"
	downloadBackup = "coordd snapshot cp /backup/$file -"
	uploadBackup   = "coordd snapshot cp - /backup/offsite.snap"
)

// restoration runs the steps of docs/kubernetes-backup.md.
type restoration struct {
	*site
	manual  string
	toolbox *pod
	file    string // the manual's $file
	oldID   string
	fence   uint64 // issued after the backup
}

// newRestoration installs a cluster, and takes a backup that contains the sequence "orders".
func newRestoration(t *testing.T) *restoration {
	manual, err := os.ReadFile(repository + backupGuide)
	testenv.Must(t, err)
	r := &restoration{site: newBackupSite(t), manual: string(manual)}
	r.oldID = r.clusterID(0)
	r.kubectlExec(0, "seq", "create", "orders", "--user=app", "--password=app-password")
	r.file = r.backUp()
	r.fence = r.holdLock("later").lock.Fence()
	return r
}

func (r *restoration) requireDocumented(text string) {
	r.t.Helper()
	if !strings.Contains(r.manual, text) {
		r.t.Fatalf("the manual lacks %q, want the command that this test runs", text)
	}
}

func (r *restoration) requireFailure(operation string, err error, want string) {
	r.t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		r.t.Fatalf("%s returned %v, want an error with %q", operation, err, want)
	}
	r.logf("%s failed as expected: %v", operation, err)
}

func (r *restoration) startToolbox() {
	values := maps.Clone(r.values)
	values["backup"] = map[string]any{"toolbox": true}
	p := objectNamed[*corev1.Pod](r.t, release{Values: values}.mustRender(r.t), "coordd-toolbox")
	testenv.Must(r.t, validatePod(p.Spec))
	r.toolbox = r.startPod(p.Name, corev1.PodTemplateSpec{ObjectMeta: p.ObjectMeta, Spec: p.Spec}, "")
	testenv.Eventually(r.t, "the toolbox to be ready", r.toolbox.ready)
}

// inToolbox runs a command of the manual as `kubectl exec -i` does, and returns its output.
func (r *restoration) inToolbox(command, stdin string) (string, error) {
	r.t.Helper()
	r.requireDocumented("coordd-toolbox -- " + command)
	if !r.toolbox.ready() {
		r.t.Fatalf("the toolbox has stopped, want it running:\n%s", r.toolbox.log())
	}
	config, err := r.toolbox.containerConfig(r.toolbox.Spec.Containers[0])
	testenv.Must(r.t, err)
	config.Argv = strings.Fields(strings.ReplaceAll(command, "$file", r.file))
	var stderr strings.Builder
	cmd := config.command()
	cmd.Stdin = strings.NewReader(stdin)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", command, err, &stderr)
	}
	return string(out), err
}

// requireListed fails unless the file's row in the list of backups has the given cells.
func (r *restoration) requireListed(file string, cells ...string) {
	r.t.Helper()
	out, err := r.inToolbox(listBackups, "")
	testenv.Must(r.t, err)
	_, row, _ := strings.Cut(out, file)
	row, _, _ = strings.Cut(row, "\n")
	for _, cell := range cells {
		if !slices.Contains(strings.Fields(row), cell) {
			r.t.Fatalf("snapshot ls printed:\n%swant %q in the row of %s", out, cell, file)
		}
	}
}

// stopOldCluster is step 3.
func (s *site) stopOldCluster() error {
	return s.runDocumented(backupGuide, "helm -n coordd uninstall", nil)
}

func (r *restoration) uninstallRelease() {
	r.t.Helper()
	testenv.Must(r.t, r.stopOldCluster())
}

// deleteOldData is step 4.
func (r *restoration) deleteOldData() error {
	return r.runDocumented(backupGuide, "delete pvc", map[string]string{"file": r.file})
}

func restoreValues(file string, domain int) map[string]any {
	return map[string]any{
		"bootstrap": map[string]any{"joinOnly": true},
		"restore":   map[string]any{"file": file, "domain": domain},
	}
}

// attempt is step 5. The function run acts as the Job controller.
func (r *restoration) attempt(file string, domain int, run func(*batchv1.Job) error) error {
	r.t.Helper()
	r.stop(deletePod, r.toolbox)
	next, err := r.prepare(restoreValues(file, domain))
	testenv.Must(r.t, err)
	job := objectsOf[*batchv1.Job](next.manifest)[0]
	for _, old := range list[*batchv1.Job](r.cluster) {
		if old.Name == job.Name {
			r.t.Fatalf("the attempt reuses the finished Job %s, want a new Job", job.Name)
		}
		r.remove(old)
	}
	next.Objects = slices.DeleteFunc(next.Objects, func(o runtime.Object) bool { return o == job })
	testenv.Must(r.t, r.commit(next))
	err = run(job)
	if err == nil {
		job.Status.Succeeded = 1
	} else {
		job.Status.Failed = 1
	}
	r.apply(job)
	return err
}

func (r *restoration) runToEnd(job *batchv1.Job) error {
	_, err := r.runJob(job.Name, job.Spec)
	return err
}

// killHalfway kills the Job's pod while the data directory is incomplete.
func (r *restoration) killHalfway(job *batchv1.Job) error {
	data := filepath.Join(r.claimDir(claimName(0)), "data")
	r.await("an interrupted restore", func() error {
		testenv.Must(r.t, os.RemoveAll(data))
		return r.killWhileWriting(job.Spec.Template, filepath.Join(data, "unfinished-restore", "*"))
	})
	return errors.New("the pod was killed")
}

// requireRestored fails unless a new cluster has the backup's state, and issues higher tokens.
func (r *restoration) requireRestored() {
	r.t.Helper()
	if got := r.clusterID(0); got == r.oldID {
		r.t.Errorf("the restored cluster has the ID %s, want a new ID", got)
	}
	if got := r.kubectlExec(0, "seq", "ls", "--user=app", "--password=app-password"); !strings.Contains(got, "orders") {
		r.t.Errorf("seq ls printed %q, want the sequence orders from the backup", got)
	}
	if got := r.holdLock("later").lock.Fence(); got <= r.fence {
		r.t.Errorf("the restored cluster issued the fencing token %d, want more than %d", got, r.fence)
	}
}

func TestPodsRestoreWithMemberDown(t *testing.T) {
	if !isolate(t) {
		return
	}
	r := newRestoration(t)
	repair := r.takeDown(1)
	r.startToolbox()
	r.requireListed(r.file, r.oldID, "valid")
	r.uninstallRelease()
	testenv.Must(t, r.deleteOldData())
	testenv.Must(t, r.attempt(r.file, 40001, r.runToEnd))
	testenv.Must(t, r.helm(restoreValues("", 0)))
	r.awaitUpdated(0, 2)
	r.requireRestored()
	repair()
	r.awaitRollout()
	r.awaitVoters(3)

	hook := objectNamed[*corev1.Pod](t, r.revisions[0].manifest, "coordd-cannot-roll-back-to-a-restore")
	_, err := r.runPod("hook", corev1.PodTemplateSpec{Spec: hook.Spec})
	r.requireFailure("the rollback hook", err, "cannot-roll-back-to-a-restore")
}

func TestPodsRestoreOfDamagedBackupDestroysNothing(t *testing.T) {
	if !isolate(t) {
		return
	}
	r := newRestoration(t)
	testenv.Must(t, os.Truncate(r.backupPath(r.file), 200))
	r.startToolbox()
	r.requireListed(r.file, "damaged")
	r.uninstallRelease()
	r.requireFailure("the deletion of the old data", r.deleteOldData(), r.file)
	r.deploy(restoreValues("", 0))
	if got := r.clusterID(0); got != r.oldID {
		t.Errorf("the reinstalled cluster has the ID %s, want %s", got, r.oldID)
	}
}

func TestPodsRestoreOffSiteCopyAfterInterruptions(t *testing.T) {
	if !isolate(t) {
		return
	}
	r := newRestoration(t)
	r.startToolbox()
	offSite, err := r.inToolbox(downloadBackup, "")
	testenv.Must(t, err)

	// The namespace is lost.
	r.stop(deletePod, r.toolbox)
	r.uninstallRelease()
	for _, claim := range list[*corev1.PersistentVolumeClaim](r.cluster) {
		r.deleteClaim(claim.Name)
	}
	testenv.Must(t, r.helm(restoreValues("", 0)))
	testenv.Eventually(t, "three new pods", func() bool { return len(r.selectPods(nil)) == 3 })

	r.startToolbox()
	r.file = "offsite.snap"
	_, err = r.inToolbox(uploadBackup, offSite[:len(offSite)/2])
	r.requireFailure("an interrupted upload", err, "truncated")
	r.uninstallRelease()
	r.requireFailure("the deletion of the old data", r.deleteOldData(), "no such file")
	for range 2 {
		_, err = r.inToolbox(uploadBackup, offSite)
		testenv.Must(t, err)
	}
	r.requireListed(r.file, r.oldID, "valid")

	r.deleteClaim(claimName(0)) // step 4 is interrupted
	r.rejects(restoreValues(r.file, 40001), "the claim data-coordd-1 of the old cluster exists")
	testenv.Must(t, r.deleteOldData())

	r.requireFailure("the restore of a mistyped file", r.attempt("mistyped.snap", 40000, r.runToEnd), "mistyped.snap")
	r.requireFailure("the interrupted restore", r.attempt(r.file, 40001, r.killHalfway), "killed")
	r.rejects(restoreValues("", 0), "coordd-restore-2 has not completed")
	testenv.Must(t, r.attempt(r.file, 40001, r.runToEnd))

	// Helm was killed, and the Job completed nevertheless.
	r.uninstallRelease()
	testenv.Must(t, r.attempt(r.file, 40001, r.runToEnd))

	r.deploy(restoreValues("", 0))
	r.awaitVoters(3)
	r.requireRestored()
	r.rejects(restoreValues(r.file, 40001), "StatefulSet coordd exists")
}

func TestPodsRestoreWaitsForOldMembers(t *testing.T) {
	if !isolate(t) {
		return
	}
	r := newRestoration(t)
	r.startToolbox()
	old := r.members()
	c, err := r.connect(podHost(1), "app", "app-password")
	testenv.Must(t, err)
	reconnect := []func(){old[1].isolateNode(), old[2].isolateNode()}
	r.requireFailure("step 3", r.stopOldCluster(), "stays Terminating")
	r.requireFailure("step 4", r.deleteOldData(), "stays Terminating")
	r.await("a lock from the old members", func() error {
		return c.Do(t.Context(), "old", func(context.Context, *client.Lock) error { return nil })
	})

	// An impatient operator removes the finalizers of the claims, and uninstalls the release.
	for _, i := range []int{1, 2} {
		r.remove(get[*corev1.PersistentVolumeClaim](r.cluster, claimName(i)))
	}
	r.uninstall()
	r.rejects(restoreValues(r.file, 0), "the pod coordd-1 of the old cluster exists")

	r.values["preflight"] = false
	testenv.Must(t, r.attempt(r.file, 0, func(job *batchv1.Job) error {
		p := r.startPod(job.Name, job.Spec.Template, "")
		for i, member := range old[1:] {
			want := "anti-affinity to " + member.Name
			testenv.Eventually(t, "the restore to wait for "+member.Name, func() bool {
				if p.process.Load() != nil {
					t.Fatalf("the restore has started beside %s, want a pending pod", member.Name)
				}
				return strings.Contains(fmt.Sprint(p.pending.Load()), want)
			})
			reconnect[i]()
		}
		testenv.Eventually(t, "the restore", p.succeeded.Load)
		return nil
	}))
	r.values["preflight"] = true
	r.deploy(restoreValues("", 0))
	r.requireRestored()
}
