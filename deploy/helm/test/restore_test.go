package helmtest

import (
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestRestoreRejectsRemainsOfOldCluster(t *testing.T) {
	t.Parallel()
	old := installedSet(t, "")
	expectFailure(t, upgradeOf(t, setRestore, old), "StatefulSet coordd exists")
	expectFailure(t, upgradeOf(t, setRestore, dataClaim(old, 2)), "the claim data-coordd-2 of the old cluster exists")

	m := upgradeOf(t, setRestore+",backup.enabled=true").mustRender(t)
	if pods := podTemplates(m); len(pods) != 1 || len(pods["coordd-restore"].Spec.Containers) != 1 {
		t.Errorf("got pods %v, want only the restore Job", pods)
	}
	restored := objectNamed[*corev1.PersistentVolumeClaim](t, m, dataClaim(old, 0).Name)
	upgradeOf(t, setRestore, restored).mustRender(t)
	upgradeOf(t, "bootstrap.joinOnly=true", restored).mustRender(t)
	expectFailure(t, upgradeOf(t, "", restored), "keep bootstrap.joinOnly=true")
}

func TestRestoreWaitsForDeletionOfClaims(t *testing.T) {
	t.Parallel()
	claim, _ := restoreAttempt(t, batchv1.JobStatus{})
	claim.DeletionTimestamp = new(metav1.Now())
	expectFailure(t, upgradeOf(t, setRestore, claim), "still being deleted")
}

func TestRestoreRejectsPodsOfOldCluster(t *testing.T) {
	t.Parallel()
	const want = "the pod coordd-4 of the old cluster exists"
	deleted := withPods(installedSet(t, ""), "____x")[1]
	expectFailure(t, upgradeOf(t, setRestore, deleted), want)
	claim, job := restoreAttempt(t, batchv1.JobStatus{Succeeded: 1})
	expectFailure(t, upgradeOf(t, "bootstrap.joinOnly=true", claim, job, deleted), want)

	// Without the Job, the pod belongs to the restored cluster.
	upgradeOf(t, "bootstrap.joinOnly=true", claim, deleted).mustRender(t)
}

func TestRestoreJobAvoidsEveryMember(t *testing.T) {
	t.Parallel()
	const own = "jobAffinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].topologyKey=rack"
	optOut := upgradeOf(t, setRestore)
	optOut.Values["jobAffinity"] = map[string]any{"podAntiAffinity": map[string]any{}}
	for want, r := range map[string]release{
		"kubernetes.io/os":      upgradeOf(t, setRestore),
		"rack kubernetes.io/os": upgradeOf(t, setRestore+","+own),
		"":                      optOut,
	} {
		rules := podTemplates(r.mustRender(t))["coordd-restore"].Spec.Affinity.PodAntiAffinity
		var keys []string
		for _, term := range rules.RequiredDuringSchedulingIgnoredDuringExecution {
			keys = append(keys, term.TopologyKey)
		}
		if got := strings.Join(keys, " "); got != want {
			t.Errorf("with %v, the Job has anti-affinity terms for %q, want %q", r.Values["jobAffinity"], got, want)
		}
	}
}

// restoreAttempt returns the objects of a first attempt whose Job has the given status.
func restoreAttempt(t *testing.T, status batchv1.JobStatus) (*corev1.PersistentVolumeClaim, *batchv1.Job) {
	t.Helper()
	m := upgradeOf(t, setRestore).mustRender(t)
	job := objectNamed[*batchv1.Job](t, m, "coordd-restore")
	job.Status = status
	return objectNamed[*corev1.PersistentVolumeClaim](t, m, "data-coordd-0"), job
}

func TestRestoreRetryDependsOnLastAttempt(t *testing.T) {
	t.Parallel()
	pending := batchv1.JobStatus{Active: 1}
	running := batchv1.JobStatus{Active: 1, Ready: new(int32(1))}
	failed := batchv1.JobStatus{Failed: 1}
	complete := batchv1.JobStatus{Succeeded: 1}
	for name, c := range map[string]struct {
		last                    batchv1.JobStatus
		set, wantJob, wantError string
	}{
		"failed, same values":   {last: failed, wantJob: "coordd-restore-2"},
		"failed, other file":    {last: failed, set: "restore.file=b.snap", wantJob: "coordd-restore-2"},
		"failed, other domain":  {last: failed, set: "restore.domain=40002", wantJob: "coordd-restore-2"},
		"failed, start":         {last: failed, set: "restore.file=", wantError: "has not completed (state: failed)"},
		"pending, same values":  {last: pending, wantJob: "coordd-restore"},
		"pending, other image":  {last: pending, set: "image.tag=other", wantJob: "coordd-restore-2"},
		"pending, start":        {last: pending, set: "restore.file=", wantError: "has not completed (state: pending)"},
		"running, same values":  {last: running, wantJob: "coordd-restore"},
		"running, other file":   {last: running, set: "restore.file=b.snap", wantError: "delete job coordd-restore"},
		"running, start":        {last: running, set: "restore.file=", wantError: "has not completed (state: running)"},
		"complete, same values": {last: complete, wantJob: "coordd-restore"},
		"complete, other file":  {last: complete, set: "restore.file=b.snap", wantError: "delete job/coordd-restore pvc/data-coordd-0"},
	} {
		t.Run(name, func(t *testing.T) {
			claim, job := restoreAttempt(t, c.last)
			retry := upgradeOf(t, setRestore+","+c.set, claim, job)
			if c.wantError != "" {
				expectFailure(t, retry, c.wantError)
				return
			}
			m := retry.mustRender(t)
			objectNamed[*batchv1.Job](t, m, c.wantJob)
			if want := "logs job/" + c.wantJob + "\n"; !strings.Contains(m.Notes, want) {
				t.Errorf("the notes are %q, want the command %q", m.Notes, want)
			}
		})
	}
}

// An interrupted upgrade can leave the Jobs of several attempts.
func TestRestoreConsidersOnlyNewestJob(t *testing.T) {
	t.Parallel()
	claim, older := restoreAttempt(t, batchv1.JobStatus{Failed: 1})
	older.Name = "coordd-restore-9"
	_, newer := restoreAttempt(t, batchv1.JobStatus{Succeeded: 1})
	newer.Name = "coordd-restore-10"
	upgradeOf(t, "bootstrap.joinOnly=true", claim, older, newer).mustRender(t)

	// Without the claim, the result of the completed Job is gone.
	objectNamed[*batchv1.Job](t, upgradeOf(t, setRestore, older, newer).mustRender(t), "coordd-restore-11")
}

func TestRestoreRejectsClaimOfEarlierRestoredCluster(t *testing.T) {
	t.Parallel()
	claim, _ := restoreAttempt(t, batchv1.JobStatus{})
	for _, other := range []string{"restore.domain=40002", "restore.file=b.snap"} {
		expectFailure(t, upgradeOf(t, setRestore+","+other, claim), "the claim data-coordd-0 of the old cluster exists")
	}
	// An interrupted Helm can leave the claim of the same restore without its Job.
	upgradeOf(t, setRestore, claim).mustRender(t)
}

func TestRestorePassesDomainOnlyIfSet(t *testing.T) {
	t.Parallel()
	for set, want := range map[string]string{"restore.domain=0": "", "restore.domain=40001": "40001"} {
		job := objectNamed[*batchv1.Job](t, upgradeOf(t, setRestore+","+set).mustRender(t), "coordd-restore")
		_, got, _ := strings.Cut(strings.Join(job.Spec.Template.Spec.Containers[0].Args, " "), "--domain=")
		if got != want {
			t.Errorf("with %s, the Job has the domain %q, want %q", set, got, want)
		}
	}
}

func TestRestoreWarnsOfMissingBackupClaim(t *testing.T) {
	t.Parallel()
	claim := objectNamed[*corev1.PersistentVolumeClaim](t, upgradeOf(t, "backup.enabled=true").mustRender(t), "coordd-backup")
	for set, want := range map[string]bool{"backup.enabled=true": false, "backup.existingClaim=mistyped": true} {
		notes := upgradeOf(t, setRestore+","+set, claim).mustRender(t).Notes
		if got := strings.Contains(notes, "WARNING: the backup claim"); got != want {
			t.Errorf("--set %s: warning in the notes is %t, want %t:\n%s", set, got, want, notes)
		}
	}
}

func TestNotesWarnOfVolumeSnapshots(t *testing.T) {
	t.Parallel()
	set := installedSet(t, "")
	fromSnapshot := dataClaim(set, 1)
	fromSnapshot.Spec.DataSource = &corev1.TypedLocalObjectReference{Kind: "VolumeSnapshot", Name: "nightly"}
	fromVelero := dataClaim(set, 2)
	fromVelero.Labels["velero.io/restore-name"] = "nightly"
	notes := upgradeOf(t, "", dataClaim(set, 0), fromSnapshot, fromVelero).mustRender(t).Notes
	if want := "another copy: data-coordd-1 data-coordd-2\n"; !strings.Contains(notes, want) {
		t.Errorf("the notes are %q, want a warning with %q", notes, want)
	}
}
