package helmtest

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// The first release with a chart.
const (
	releasedVersion = "0.3.0"
	releasedCommit  = "d2a6e95e"
)

// exportReleased returns a copy of a directory of the release.
func exportReleased(t *testing.T, path string) string {
	t.Helper()
	dir := t.TempDir()
	archive := filepath.Join(t.TempDir(), "source.tar")
	if out, err := exec.Command("git", "-C", "../../..", "archive", "-o", archive, releasedCommit, path).CombinedOutput(); err != nil {
		t.Fatalf("export release %s: %v\n%sIn a shallow clone, run `git fetch --unshallow`.", releasedVersion, err, out)
	}
	if out, err := exec.Command("tar", "-xf", archive, "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("unpack release %s: %v\n%s", releasedVersion, err, out)
	}
	return filepath.Join(dir, path)
}

func releasedChart(t *testing.T) string { return exportReleased(t, "deploy/helm/coordd") }

func TestReleasedValuesKeepWorking(t *testing.T) {
	t.Parallel()
	chart := releasedChart(t)
	tls, auth := placeholderSecrets(3)
	auth.Data["read-token"] = []byte("x")
	for _, set := range []string{"insecure=true", setSecure + "," + setTuning, setCertManager + "," + setUsers} {
		r := releaseWith(t, set, setOptional)
		r.Chart = chart
		old := objectNamed[*appsv1.StatefulSet](t, r.mustRender(t), "coordd")

		r.Chart = ""
		r.Upgrade = true
		r.Live = append([]runtime.Object{tls, auth}, withPods(old, "+++")...)
		upgraded := r.mustRender(t)
		// A pinned image would reject a new flag.
		if diff := cmp.Diff(old.Spec.Template.Spec.Containers[0].Args, podTemplates(upgraded)["coordd"].Spec.Containers[0].Args); diff != "" {
			t.Errorf("--set %s: flags of the members (-released +new):\n%s", set, diff)
		}
		r.Defaults = chart
		if diff := cmp.Diff(upgraded, r.mustRender(t)); diff != "" {
			t.Errorf("--set %s: manifest (-without +with --reuse-values):\n%s", set, diff)
		}
		r.Live = append([]runtime.Object{tls, auth}, withPods(old, "-++")...)
		expectFailure(t, r, "not ready: coordd-0")
	}
}
