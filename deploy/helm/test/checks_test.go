package helmtest

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

func secretWithKeys(name string, keys ...string) *corev1.Secret {
	s := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: releaseNamespace}, Data: map[string][]byte{}}
	for _, key := range keys {
		s.Data[key] = []byte("x")
	}
	return s
}

// placeholderSecrets returns the Secrets of setSecure, with keys for the given number of pods.
func placeholderSecrets(pods int) (tls, auth *corev1.Secret) {
	keys := []string{"ca.crt"}
	for i := range pods {
		keys = append(keys, fmt.Sprintf("coordd-%d.crt", i), fmt.Sprintf("coordd-%d.key", i))
	}
	return secretWithKeys("coordd-tls", keys...), secretWithKeys("coordd-auth", "users.yaml", "admin-password")
}

// dataClaim returns the claim that the StatefulSet controller creates for an ordinal.
func dataClaim(set *appsv1.StatefulSet, ordinal int) *corev1.PersistentVolumeClaim {
	claim := set.Spec.VolumeClaimTemplates[0].DeepCopy()
	claim.Name, claim.Namespace = fmt.Sprintf("%s-%s-%d", claim.Name, set.Name, ordinal), set.Namespace
	return claim
}

func expectFailure(t *testing.T, r release, want string) {
	t.Helper()
	if _, err := r.render(); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("values %v: got %v, want %q", r.Values, err, want)
	}
}

func TestInvalidValuesFail(t *testing.T) {
	t.Parallel()
	expectFailure(t, release{}, "TLS is not configured: set tls.existingSecret")
	expectFailure(t, releaseWith(t, setSecretTLS), "users are not configured: set auth.existingSecret")
	expectFailure(t, release{Name: "1.a", Values: map[string]any{"insecure": true}}, "set fullnameOverride")
	for set, want := range map[string]string{
		"replicas=4":                            "replicas must be odd: 4 members tolerate no more failures than 3; use 3 or 5",
		"replicas=0":                            "/replicas",
		"replicas=11":                           "/replicas",
		"replicaCount=5":                        "replicaCount",
		"replicas=1":                            "replicas (1) must be at least bootstrap.size (3)",
		"bootstrap.size=2":                      "bootstrap.size must be odd",
		setCertManager:                          "both set",
		"config.leave-on-stop=true":             "removed from the cluster permanently",
		"config.failure-detector=phi":           "removed from the cluster permanently",
		"config.peers=a":                        "the chart controls this setting",
		"extraEnv[0].name=COORDD_LEAVE_ON_STOP": "extraEnv must not set COORDD_LEAVE_ON_STOP",
		"backup.keep=0":                         "/backup/keep",
		"restore.file=a.snap":                   "restore.file requires",
		setRestore + ",restore.domain=7":        "restore.file requires",
	} {
		expectFailure(t, releaseWith(t, setSecure, set), want)
	}
}

func TestPreflightChecksSecrets(t *testing.T) {
	t.Parallel()
	tls, auth := placeholderSecrets(3)
	with := func(set string, live ...runtime.Object) release {
		r := releaseWith(t, setSecure, set)
		r.Live = append([]runtime.Object{}, live...)
		return r
	}
	if notes := with("", tls, auth).mustRender(t).Notes; !strings.Contains(notes, "kubectl -n locks exec coordd-0 -- coordd status") {
		t.Errorf("the notes lack the first command:\n%s", notes)
	}
	with("preflight=false").mustRender(t)
	expectFailure(t, with("", auth), `Secret "coordd-tls" (tls.existingSecret) does not exist in namespace "locks"`)
	expectFailure(t, with("", tls), `Secret "coordd-auth" (auth.existingSecret) does not exist`)
	expectFailure(t, with("", tls, secretWithKeys("coordd-auth")), "lacks the keys users.yaml, admin-password;")
	expectFailure(t, with("replicas=5", tls, auth), "lacks the keys coordd-3.crt, coordd-3.key, coordd-4.crt, coordd-4.key;")
	expectFailure(t, with("serviceMonitor.enabled=true", tls, auth), "lacks the keys read-token;")
	auth.Data["admin-password"] = []byte("x\n")
	expectFailure(t, with("", tls, auth), "ends with a newline")
	tls.Data["ca.key"] = []byte("x")
	expectFailure(t, with("", tls, auth), "contains ca.key")
}

// upgradeOf returns an upgrade of an insecure release that finds the given objects.
func upgradeOf(t *testing.T, set string, live ...runtime.Object) release {
	r := releaseWith(t, "insecure=true", set)
	r.Upgrade, r.Live = true, live
	return r
}

func installedSet(t *testing.T, set string) *appsv1.StatefulSet {
	return objectNamed[*appsv1.StatefulSet](t, upgradeOf(t, set).mustRender(t), "coordd")
}

func TestFixedValuesCannotChange(t *testing.T) {
	t.Parallel()
	installed := installedSet(t, "")
	for set, want := range map[string]string{
		"replicas=5,bootstrap.size=5": "bootstrap.size cannot change from 3 to 5",
		"cluster=prod":                "cluster cannot change from coordd to prod",
	} {
		expectFailure(t, upgradeOf(t, set, installed), want)
		expectFailure(t, upgradeOf(t, set, dataClaim(installed, 1)), want) // a reinstall over old volumes
		if maps.Equal(installed.Spec.Selector.MatchLabels, installedSet(t, set).Spec.Selector.MatchLabels) {
			t.Errorf("--set %s keeps the selector, so only the preflight check would reject the change", set)
		}
	}
}

func TestScaleUpRejectsVolumesOfRemovedMembers(t *testing.T) {
	t.Parallel()
	three := installedSet(t, "")
	kept := []runtime.Object{dataClaim(three, 2), dataClaim(three, 3), dataClaim(three, 4)}
	expectFailure(t, upgradeOf(t, "replicas=5", append(kept, three)...), "kubectl -n locks delete pvc data-coordd-3 data-coordd-4")
	upgradeOf(t, "replicas=3", append(kept, three)...).mustRender(t)

	// After `kubectl scale` in either direction, and after an uninstall, the volumes belong to members.
	up, down := installedSet(t, ""), installedSet(t, "replicas=5")
	*up.Spec.Replicas, *down.Spec.Replicas = 5, 0
	upgradeOf(t, "replicas=5", append(kept, up)...).mustRender(t)
	upgradeOf(t, "replicas=5", append(kept, down)...).mustRender(t)
	upgradeOf(t, "replicas=5", kept...).mustRender(t)
}

func TestReinstallRejectsFewerReplicasThanVolumes(t *testing.T) {
	t.Parallel()
	five := installedSet(t, "replicas=5")
	var kept []runtime.Object
	for i := range 5 {
		kept = append(kept, dataClaim(five, i))
	}
	expectFailure(t, upgradeOf(t, "replicas=3", kept...), "the claims data-coordd-3 data-coordd-4 may belong to members")
	upgradeOf(t, "replicas=5", kept...).mustRender(t)
	upgradeOf(t, "replicas=3", kept[:3]...).mustRender(t)
	upgradeOf(t, "replicas=3", append(kept, five)...).mustRender(t) // the hook removes the members
}

func TestRenamingRejectsVolumesOfOldName(t *testing.T) {
	t.Parallel()
	installed := installedSet(t, "")
	claim := dataClaim(installed, 0)
	expectFailure(t, upgradeOf(t, "fullnameOverride=locks", installed, claim), "the object name cannot change from coordd to locks")
	expectFailure(t, upgradeOf(t, "fullnameOverride=locks", claim), "set fullnameOverride=coordd") // a reinstall

	other := upgradeOf(t, "", installed, claim)
	other.Name = "other"
	other.mustRender(t)
	backup := objectNamed[*corev1.PersistentVolumeClaim](t, upgradeOf(t, "backup.enabled=true").mustRender(t), "coordd-backup")
	upgradeOf(t, "", installed, claim, backup).mustRender(t)
}

func TestGrowingFromOnePodRequiresJoinOnly(t *testing.T) {
	t.Parallel()
	expectFailure(t, upgradeOf(t, "bootstrap.size=1"), "also set bootstrap.joinOnly=true")
	upgradeOf(t, "bootstrap.size=1,replicas=1").mustRender(t)
	upgradeOf(t, "bootstrap.size=1,bootstrap.joinOnly=true").mustRender(t)
}

func TestScaleDownHookRunsUnlessProvenUnnecessary(t *testing.T) {
	t.Parallel()
	five := installedSet(t, "replicas=5")
	for name, c := range map[string]struct {
		release release
		events  string
	}{
		"shrink":       {upgradeOf(t, "replicas=3", five), "pre-upgrade,pre-rollback"},
		"no lookup":    {upgradeOf(t, "replicas=5"), "pre-upgrade,pre-rollback"},
		"no preflight": {upgradeOf(t, "replicas=5,preflight=false", five), "pre-upgrade,pre-rollback"},
		"same size":    {upgradeOf(t, "replicas=5", five), "pre-rollback"},
		"grow":         {upgradeOf(t, "replicas=7", five), "pre-rollback"},
	} {
		m := c.release.mustRender(t)
		job, members := objectNamed[*batchv1.Job](t, m, "coordd-scale-down"), objectNamed[*corev1.ConfigMap](t, m, "coordd-scale-down")
		for _, annotations := range []map[string]string{job.Annotations, members.Annotations} {
			if got := annotations["helm.sh/hook"]; got != c.events {
				t.Errorf("%s: got hook %q, want %q", name, got, c.events)
			}
		}
		if got := strings.Count(members.Data["members.yaml"], "name:"); int64(got) != c.release.Values["replicas"] {
			t.Errorf("%s: the hook keeps %d members", name, got)
		}
		if advised := strings.Contains(m.Notes, "delete pvc data-coordd-3 data-coordd-4"); advised != (name == "shrink") {
			t.Errorf("%s: got notes:\n%s", name, m.Notes)
		}
	}
}
