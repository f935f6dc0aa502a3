package helmtest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// withPods returns the StatefulSet and its pods. Each character of states describes one ordinal:
// "+" is ready, "-" is unready, "x" is ready but deleted, and "_" is absent.
func withPods(set *appsv1.StatefulSet, states string) []runtime.Object {
	objects := []runtime.Object{set}
	for i, state := range states {
		p := &corev1.Pod{Spec: set.Spec.Template.Spec}
		p.Name = fmt.Sprint(set.Name, "-", i)
		p.Namespace = set.Namespace
		p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
		switch state {
		case '_':
			continue
		case '-':
			p.Status.Conditions[0].Status = corev1.ConditionFalse
		case 'x':
			p.DeletionTimestamp = new(metav1.Now())
		}
		objects = append(objects, p)
	}
	return objects
}

// expectResult requires a failure with the text want, or success if want is empty.
func expectResult(t *testing.T, r release, want string) {
	t.Helper()
	if want != "" {
		expectFailure(t, r, want)
	} else if _, err := r.render(); err != nil {
		t.Errorf("rendering with %v returned %v, want success", r.Values, err)
	}
}

// hooksOf returns the hooks of an event in the order in which Helm runs them.
func hooksOf(m *manifest, event string) []metav1.Object {
	hooks := slices.DeleteFunc(objectsOf[metav1.Object](m), func(o metav1.Object) bool {
		return !strings.Contains(o.GetAnnotations()["helm.sh/hook"], event)
	})
	weight := func(o metav1.Object) int {
		n, _ := strconv.Atoi(o.GetAnnotations()["helm.sh/hook-weight"]) // Helm also defaults to 0
		return n
	}
	slices.SortStableFunc(hooks, func(a, b metav1.Object) int { return weight(a) - weight(b) })
	return hooks
}

// expectHooks compares the names of an event's hooks, without ConfigMaps and the release's prefix.
func expectHooks(t *testing.T, m *manifest, event, want string) {
	t.Helper()
	var names []string
	for _, hook := range hooksOf(m, event) {
		if _, mounted := hook.(*corev1.ConfigMap); !mounted {
			names = append(names, strings.TrimPrefix(hook.GetName(), "coordd-"))
		}
	}
	if got := strings.Join(names, " "); got != want {
		t.Errorf("the %s hooks are %q, want %q", event, got, want)
	}
}

func TestUpgradeRestartsNoPodThatQuorumNeeds(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ pods, set, want string }{
		{"+++", "image.tag=b", ""},
		{"-++", "image.tag=b", "restarting coordd-2 would leave 1 of 3 members, below the quorum of 2 (not ready: coordd-0)"},
		{"+_+", "image.tag=b", "not ready: coordd-1"},
		{"x++", "image.tag=b", "not ready: coordd-0"},
		{"-++", "resources=null", "not ready: coordd-0"},
		{"-++", "image.tag=b,rollout.force=true", ""},
		{"-++", "backup.enabled=true", ""},
		{"++-", "image.tag=b", ""},
		{"---", "image.tag=b", ""},
		{"-++", "replicas=5", ""},
		{"-++", "replicas=5,image.tag=b", "not ready: coordd-0"},
		{"-++++", "replicas=5,image.tag=b", ""},
		{"-+-++", "replicas=5,image.tag=b", "not ready: coordd-0, coordd-2"},
		{"-++++", "replicas=3", ""},
		{"-++++", "replicas=3,image.tag=b", "would leave 1 of 3 members"},
		{"+++--", "replicas=3,image.tag=b", ""},
		{"++++-", "replicas=3,scaleDown.enabled=false", "coordd-3 is ready"},
		{"+++--", "replicas=3,scaleDown.enabled=false", ""},
	} {
		t.Run(c.pods+c.set, func(t *testing.T) {
			set := installedSet(t, fmt.Sprint("replicas=", len(c.pods)))
			expectResult(t, upgradeOf(t, c.set, withPods(set, c.pods)...), c.want)
		})
	}
}

func TestUpgradeDetectsRestartsWithUnchangedValues(t *testing.T) {
	t.Parallel()
	const want = "not ready: coordd-0"
	edited := installedSet(t, "")
	edited.Spec.Template.Spec.Containers[0].Image = "coordd:edited"
	expectFailure(t, upgradeOf(t, "", withPods(edited, "-++")...), want)

	orphans := withPods(edited, "-++")[1:]
	expectFailure(t, upgradeOf(t, "", orphans...), want)

	edited.Status.ReadyReplicas = 2
	expectFailure(t, upgradeOf(t, "", edited), want)

	stalled := installedSet(t, "replicas=5")
	stalled.Status = appsv1.StatefulSetStatus{CurrentRevision: "a", UpdateRevision: "b"}
	expectFailure(t, upgradeOf(t, "replicas=3", withPods(stalled, "-+++-")...), want)

	const normalized = "resources.requests.cpu=0.5,resources.limits.cpu=2,resources.limits.memory=1.5Gi," + setTuning
	expectResult(t, upgradeOf(t, normalized, withPods(installedSet(t, normalized), "-++")...), "")
}

func TestScaleDownRejectsImmutableChanges(t *testing.T) {
	t.Parallel()
	const installed = "replicas=5,backup.enabled=true,backup.storageClass=slow,persistence.storageClass=fast"
	set := installedSet(t, installed)
	claim := objectNamed[*corev1.PersistentVolumeClaim](t, upgradeOf(t, installed).mustRender(t), "coordd-backup")
	live := append(withPods(set, "+++++"), claim)
	for change, want := range map[string]string{
		"persistence.size=8192Mi":                  "",
		"persistence.size=16Gi,rollout.force=true": `persistence.size cannot change from "8Gi" to "16Gi"`,
		"persistence.storageClass=slow":            "persistence.storageClass cannot change",
		"persistence.storageClass=":                "persistence.storageClass cannot change",
		"backup.storageClass=fast":                 "backup.storageClass cannot change",
		"backup.size=16Gi":                         "backup.size cannot change",
		"backup.size=16Gi,replicas=5":              "",
		"clusterDomain=example.com":                "clusterDomain cannot change from cluster.local to example.com",
	} {
		expectResult(t, upgradeOf(t, installed+",replicas=3,"+change, live...), want)
	}
	set.Spec.PodManagementPolicy = appsv1.OrderedReadyPodManagement
	expectFailure(t, upgradeOf(t, installed, set), "immutable field spec.podManagementPolicy")
}

func TestScaleDownRejectsFieldConflicts(t *testing.T) {
	t.Parallel()
	const (
		replicas  = `{"f:spec":{"f:replicas":{}}}`
		image     = `{"f:spec":{"f:template":{"f:spec":{"f:containers":{"k:{\"name\":\"coordd\"}":{".":{},"f:image":{}}}}}}}`
		restarted = `{"f:spec":{"f:template":{"f:metadata":{"f:annotations":{".":{},"f:kubectl.kubernetes.io/restartedAt":{}}}}}}`
	)
	for _, c := range []struct {
		helm             metav1.ManagedFieldsOperationType
		owned, set, want string
	}{
		{"Apply", replicas, "replicas=3", `"kubectl" owns .spec.replicas of statefulset/coordd`},
		{"Update", replicas, "replicas=3", ""},
		{"Apply", replicas, "replicas=7", ""},
		{"Apply", image, "replicas=3", ""},
		{"Apply", image, "replicas=3,image.tag=b", ".image of statefulset/coordd"},
		{"Apply", restarted, "replicas=3,podAnnotations.a=b", ""},
	} {
		set := installedSet(t, "replicas=5")
		set.ManagedFields = []metav1.ManagedFieldsEntry{
			{Manager: "helm", Operation: c.helm},
			{Manager: "kubectl", Operation: "Update", FieldsV1: metav1.NewFieldsV1(c.owned)},
		}
		expectResult(t, upgradeOf(t, c.set, set), c.want)
	}
}

func TestUpgradeRejectsRolloutThatWouldStall(t *testing.T) {
	t.Parallel()
	const (
		strict = setSecure + ",insecure=false"
		single = "replicas=1,bootstrap.size=1"
	)
	_, auth := placeholderSecrets(3)
	secrets := []runtime.Object{auth}
	for name, authorities := range map[string]string{"coordd-tls": "A", "other": "B", "both": "AB"} {
		secret, _ := placeholderSecrets(3)
		secret.Name = name
		for _, ca := range authorities {
			secret.Data["ca.crt"] = fmt.Appendf(secret.Data["ca.crt"], "\n-----BEGIN CERTIFICATE-----\n%c\n-----END CERTIFICATE-----", ca)
		}
		secrets = append(secrets, secret)
	}
	for _, c := range []struct{ from, to, want string }{
		{"", strict, "cannot change from insecure to TLS in one step"},
		{"", setCertManager + ",insecure=false," + setUsers, "in one step"},
		{"", strict + ",rollout.force=true", ""},
		{single, single + "," + strict, ""},
		{"", setSecretTLS, ""},
		{setSecretTLS, strict, ""},
		{strict, "", "cannot turn off TLS"},
		{setSecretTLS, "", "cannot turn off TLS"},
		{"", "config.peer-transport=http", "cannot change from tcp to http"},
		{"", "config.peer-transport=tcp", ""},
		{strict, strict + ",tls.existingSecret=other", "no CA in common"},
		{strict, strict + ",tls.existingSecret=both", ""},
	} {
		set := installedSet(t, c.from)
		live := withPods(set, strings.Repeat("+", int(*set.Spec.Replicas)))
		expectResult(t, upgradeOf(t, c.to, append(live, secrets...)...), c.want)
	}

	// The pods decide, because the rollout of the StatefulSet's template may be incomplete.
	live := append(withPods(installedSet(t, ""), "++_"), secrets...)
	live[0] = installedSet(t, setSecretTLS)
	expectFailure(t, upgradeOf(t, strict, live...), "in one step")
	live[0] = installedSet(t, strict)
	expectResult(t, upgradeOf(t, "", live...), "")
}

func TestHooksValidateBeforeRemovingMembers(t *testing.T) {
	t.Parallel()
	five := installedSet(t, "replicas=5")
	for set, want := range map[string]string{
		"replicas=5":                         "",
		"replicas=3":                         "check scale-down",
		"replicas=3,backup.enabled=true":     "check check scale-down",
		"preflight=false":                    "quorum-check scale-down",
		"preflight=false,rollout.force=true": "scale-down",
	} {
		m := upgradeOf(t, set, five).mustRender(t)
		expectHooks(t, m, "pre-upgrade", want)
		if set == "replicas=5" {
			expectHooks(t, m, "pre-rollback", "quorum-check-3 quorum-check scale-down")
		} else {
			expectHooks(t, m, "pre-rollback", "quorum-check scale-down")
		}
	}
	check := objectNamed[*appsv1.StatefulSet](t, upgradeOf(t, "", five).mustRender(t), "coordd-check").Spec
	if component := check.Selector.MatchLabels["app.kubernetes.io/component"]; *check.Replicas != 0 || component != "check" {
		t.Errorf("the copy has %d replicas of the component %q, want 0 of check", *check.Replicas, component)
	}
}

func TestGracePeriodCoversShutdownDelay(t *testing.T) {
	t.Parallel()
	for set, want := range map[string]int64{"": 660, "config.shutdown-delay=1m30s,rollout.quorumWaitSeconds=0": 150} {
		if got := *installedSet(t, set).Spec.Template.Spec.TerminationGracePeriodSeconds; got != want {
			t.Errorf("with %q, the grace period is %d, want %d", set, got, want)
		}
	}
}

func TestForcedUpgradeUpdatesDeletedPods(t *testing.T) {
	t.Parallel()
	if update := installedSet(t, "rollout.force=true").Spec.UpdateStrategy.RollingUpdate; update == nil || *update.Partition != 0 {
		t.Errorf("rollingUpdate is %v, want partition 0", update)
	}
}

func TestMembersTrustNoLocalCaller(t *testing.T) {
	t.Parallel()
	env := podTemplates(releaseWith(t, setSecure).mustRender(t))["coordd"].Spec.Containers[0].Env
	if want := (corev1.EnvVar{Name: "COORDD_HTTP_TRUST_LOCAL", Value: "false"}); !slices.Contains(env, want) {
		t.Errorf("the members' environment is %v, want %v in it", env, want)
	}
}
