package helmtest

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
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
