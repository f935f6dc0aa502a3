package helmtest

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
)

// auxiliaryPods returns every pod except the members, during an upgrade and during a restore.
func auxiliaryPods(t *testing.T, set string) map[string]corev1.PodTemplateSpec {
	t.Helper()
	pods := map[string]corev1.PodTemplateSpec{}
	for _, mode := range []string{"backup.enabled=true,backup.toolbox=true", setRestore} {
		m := upgradeOf(t, mode+","+set).mustRender(t)
		for name, template := range podTemplates(m) {
			if name != "coordd" {
				pods[name] = template
			}
		}
		for _, p := range objectsOf[*corev1.Pod](m) {
			pods[p.Name] = corev1.PodTemplateSpec{ObjectMeta: p.ObjectMeta, Spec: p.Spec}
		}
	}
	for _, name := range []string{"coordd-backup", "coordd-restore", "coordd-scale-down", "coordd-toolbox"} {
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
