package helmtest

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// renderDocumented renders the chart with the nth YAML block after a heading of the manual.
func renderDocumented(t *testing.T, heading string, n int, set string) *manifest {
	t.Helper()
	text, err := os.ReadFile("../coordd/README.md")
	if err != nil {
		t.Fatalf("read the manual: %v", err)
	}
	_, section, _ := strings.Cut(string(text), "# "+heading+"\n")
	blocks := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(section, -1)
	if len(blocks) <= n {
		t.Fatalf("the section %q has %d YAML blocks, want more than %d", heading, len(blocks), n)
	}
	r := releaseWith(t, setSecure, set)
	if err := yaml.Unmarshal([]byte(blocks[n][1]), &r.Values); err != nil {
		t.Fatalf("parse the values of the section %q: %v", heading, err)
	}
	return r.mustRender(t)
}

func TestOpenShiftValuesSetNoIDs(t *testing.T) {
	t.Parallel()
	want := &corev1.PodSecurityContext{
		RunAsNonRoot:        new(true),
		FSGroupChangePolicy: new(corev1.FSGroupChangeOnRootMismatch),
		SeccompProfile:      &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
	}
	for _, set := range []string{setOptional, setRestore} {
		for name, template := range podTemplates(renderDocumented(t, "OpenShift", 0, set)) {
			if diff := cmp.Diff(want, template.Spec.SecurityContext); diff != "" {
				t.Errorf("security context of %s (-want +got):\n%s", name, diff)
			}
		}
	}
}

func TestArgoCDValuesRunHooksOnlyAfterFirstSync(t *testing.T) {
	t.Parallel()
	expectHooks(t, renderDocumented(t, "Argo CD", 0, setOptional), "pre-upgrade", "")
	later := renderDocumented(t, "Argo CD", 1, setOptional)
	expectHooks(t, later, "pre-upgrade", "quorum-check scale-down")
	// Argo CD would report any difference as drift.
	if diff := cmp.Diff(later, renderDocumented(t, "Argo CD", 1, setOptional)); diff != "" {
		t.Errorf("manifest (-first +second rendering):\n%s", diff)
	}
}
