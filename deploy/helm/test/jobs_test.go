package helmtest

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

// auxiliaryPods returns every pod except the members, during an upgrade and during a restore.
func auxiliaryPods(t *testing.T, set string) map[string]corev1.PodTemplateSpec {
	t.Helper()
	pods := map[string]corev1.PodTemplateSpec{}
	for _, mode := range []string{"backup.enabled=true,backup.toolbox=true", setRestore} {
		m := upgradeOf(t, mode+","+set).mustRender(t)
		for name, template := range allPodTemplates(m) {
			if name != "coordd" {
				pods[name] = template
			}
		}
	}
	for _, name := range []string{"coordd-backup", "coordd-restore", "coordd-scale-down", "coordd-test", "coordd-toolbox"} {
		if _, ok := pods[name]; !ok {
			t.Fatalf("--set %s rendered no pod for %s, want one", set, name)
		}
	}
	return pods
}

func TestJobPodsHaveTheirOwnLabelsAndAnnotations(t *testing.T) {
	t.Parallel()
	set := `podLabels.member=a,podAnnotations.member=a,jobPodLabels.job=b,jobPodAnnotations.job=b,` +
		`jobPodLabels.app\.kubernetes\.io/component=server`
	for name, p := range auxiliaryPods(t, set) {
		for field, got := range map[string]map[string]string{"labels": p.Labels, "annotations": p.Annotations} {
			if got["job"] != "b" || got["member"] != "" {
				t.Errorf("%s has the %s %v, want job=b and no key member", name, field, got)
			}
		}
		if got := p.Labels["app.kubernetes.io/component"]; got == "server" {
			t.Errorf("%s has the component %q of jobPodLabels, want the chart's value", name, got)
		}
	}
}

func TestJobAffinityOverridesNodeAffinity(t *testing.T) {
	t.Parallel()
	const (
		weight  = ".preferredDuringSchedulingIgnoredDuringExecution[0].weight="
		members = "nodeAffinity" + weight + "1"
	)
	for set, wantWeight := range map[string]int32{
		members: 1,
		members + ",jobAffinity.podAntiAffinity" + weight + "2": 1,
		members + ",jobAffinity.nodeAffinity" + weight + "2":    2,
		// --reuse-values omits the values that the installed chart did not have.
		members + ",jobAffinity=null,jobPodLabels=null,jobPodAnnotations=null": 1,
	} {
		want := &corev1.NodeAffinity{
			PreferredDuringSchedulingIgnoredDuringExecution: []corev1.PreferredSchedulingTerm{{Weight: wantWeight}},
		}
		for name, p := range auxiliaryPods(t, set) {
			if p.Spec.Affinity == nil {
				t.Errorf("--set %s: %s has no affinity, want node affinity", set, name)
			} else if diff := cmp.Diff(want, p.Spec.Affinity.NodeAffinity); diff != "" {
				t.Errorf("--set %s: node affinity of %s (-want +got):\n%s", set, name, diff)
			}
		}
	}
}

func TestJobsWithBackupVolumePreferNodeOfToolbox(t *testing.T) {
	t.Parallel()
	pods := auxiliaryPods(t, "replicas=3")
	for _, name := range []string{"coordd-backup", "coordd-restore"} {
		term := pods[name].Spec.Affinity.PodAffinity.PreferredDuringSchedulingIgnoredDuringExecution[0].PodAffinityTerm
		if diff := cmp.Diff(pods["coordd-toolbox"].Labels, term.LabelSelector.MatchLabels); diff != "" {
			t.Errorf("pod affinity of %s (-want +got):\n%s", name, diff)
		}
	}
}

// bindJob returns the name of the Job that binds the backup claim, or "".
func bindJob(m *manifest) string {
	for _, job := range objectsOf[*batchv1.Job](m) {
		if strings.HasPrefix(job.Name, "coordd-bind-") {
			return job.Name
		}
	}
	return ""
}

func TestBindJobRunsUntilBackupClaimIsBound(t *testing.T) {
	t.Parallel()
	first := upgradeOf(t, "backup.enabled=true").mustRender(t)
	claim := objectNamed[*corev1.PersistentVolumeClaim](t, first, "coordd-backup")
	for _, c := range []struct {
		phase corev1.PersistentVolumeClaimPhase
		set   string
		want  bool
	}{
		{corev1.ClaimPending, "replicas=3", true},
		{corev1.ClaimBound, "replicas=3", false},
		{corev1.ClaimBound, "preflight=false", true},
		{corev1.ClaimPending, "backup.existingClaim=coordd-backup", false},
		{corev1.ClaimPending, "backup.enabled=false", false},
		{corev1.ClaimPending, setRestore, false},
	} {
		claim.Status.Phase = c.phase
		got := bindJob(upgradeOf(t, "backup.enabled=true,"+c.set, claim).mustRender(t))
		if (got != "") != c.want || c.want && got != bindJob(first) {
			t.Errorf("--set %s with a %s claim rendered the Job %q, want the first revision's Job: %t", c.set, c.phase, got, c.want)
		}
	}
	if got := bindJob(upgradeOf(t, "backup.enabled=true,image.tag=next").mustRender(t)); got == bindJob(first) {
		t.Errorf("another image kept the name %s, want a new name, because a Job is immutable", got)
	}
}
