package helmtest

import (
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
)

const setFinish = "image.tag=v2,upgrade.finish=v2"

func TestFinishHookRunsOnlyForTheNamedTag(t *testing.T) {
	t.Parallel()
	appVersion := installedSet(t, "").Labels["app.kubernetes.io/version"]
	for set, want := range map[string]string{
		"":                                          "",
		"upgrade=null":                              "", // as under --reuse-values
		setFinish:                                   "finish",
		"upgrade.finish=" + appVersion:              "finish",
		"image.tag=v3,upgrade.finish=v2":            "",
		"image.tag=0.4.0,upgrade.finish=v2":         "",
		setFinish + ",rollout.force=true":           "",
		setFinish + "," + setRestore:                "",
		"image.tag=v3,upgrade.finish=" + appVersion: "",
	} {
		m := upgradeOf(t, set).mustRender(t)
		expectHooks(t, m, "post-upgrade", want)
		expectHooks(t, m, "post-rollback", "")
		expectHooks(t, m, "post-install", "")
	}
}

func TestFinishRejectsUnsafeValues(t *testing.T) {
	t.Parallel()
	for set, want := range map[string]string{
		"upgrade.finish=true":                    "/upgrade/finish",
		"image.tag=latest,upgrade.finish=latest": "would also match the next release",
		"image.tag=0.4.0,upgrade.finish=0.4.0":   "releases before 0.5.0 lack",
	} {
		expectFailure(t, upgradeOf(t, set), want)
	}
}

func TestFinishRequiresCompleteRollout(t *testing.T) {
	t.Parallel()
	old := withPods(installedSet(t, "image.tag=v20"), "+++")
	expectFailure(t, upgradeOf(t, setFinish, old...), "cannot finish the upgrade to v2: coordd-0 runs coordd:v20")

	for _, installed := range []string{"image.tag=v2", "image.repository=mirror/coordd,image.tag=v2@sha256:0"} {
		current := withPods(installedSet(t, installed), "+++")
		expectHooks(t, upgradeOf(t, setFinish, current...).mustRender(t), "post-upgrade", "finish")
		current[2] = old[2]
		expectFailure(t, upgradeOf(t, setFinish, current...), "coordd-1 runs coordd:v20")
	}
}

func TestFinishRestartsNoPod(t *testing.T) {
	t.Parallel()
	const key = "coordd-pod-checksum"
	if got, want := installedSet(t, setFinish).Annotations[key], installedSet(t, "image.tag=v2").Annotations[key]; got != want {
		t.Errorf("the pod checksum with upgrade.finish is %s, want %s", got, want)
	}
}

func TestFinishJobIsRestricted(t *testing.T) {
	t.Parallel()
	for _, security := range []string{setSecure, setCertManager + "," + setUsers, "insecure=true"} {
		m := releaseWith(t, security, setTuning, setFinish).mustRender(t)
		job := objectNamed[*batchv1.Job](t, m, "coordd-finish")
		for _, problem := range podProblems(m, false, job.Spec.Template) {
			t.Errorf("--set %s: %s", security, problem)
		}
	}
}

func TestNotesExplainFinish(t *testing.T) {
	t.Parallel()
	for set, want := range map[string]string{
		"image.tag=v2":                    "--set-string upgrade.finish=v2",
		"image.tag=v3,upgrade.finish=v2":  "upgrade.finish=v2 has no effect",
		setFinish:                         "The Job coordd-finish ran",
		setFinish + ",rollout.force=true": "skips upgrade.finish",
	} {
		if notes := upgradeOf(t, set).mustRender(t).Notes; !strings.Contains(notes, want) {
			t.Errorf("--set %s rendered the notes\n%s\nwant %q", set, notes, want)
		}
	}
}
