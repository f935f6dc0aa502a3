package helmtest

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/released"
	"github.com/google/go-cmp/cmp"
	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// forEachChartRelease runs a subtest for each release with a chart.
func forEachChartRelease(t *testing.T, test func(*testing.T, released.Release)) {
	for _, r := range released.Since("0.3.0") {
		t.Run(r.Version, func(t *testing.T) { test(t, r) })
	}
}

// releasedChart returns a copy of the release's chart.
func releasedChart(t *testing.T, r released.Release) string {
	t.Helper()
	const path = "deploy/helm/coordd"
	return filepath.Join(r.Export(t, path), path)
}

// withRelativeJoin returns the arguments without the final dots of the names in --join.
func withRelativeJoin(args []string) (relative []string) {
	for _, arg := range args {
		if strings.HasPrefix(arg, "--join=") {
			arg = strings.ReplaceAll(arg, ".:", ":")
		}
		relative = append(relative, arg)
	}
	return relative
}

func TestReleasedValuesKeepWorking(t *testing.T) {
	t.Parallel()
	forEachChartRelease(t, testReleasedValuesKeepWorking)
}

func testReleasedValuesKeepWorking(t *testing.T, from released.Release) {
	t.Parallel()
	chart := releasedChart(t, from)
	tls, auth := placeholderSecrets(3)
	auth.Data["read-token"] = []byte("x")
	for _, set := range []string{"insecure=true", setSecure + "," + setTuning, setCertManager + "," + setUsers} {
		// The default has changed, and --reuse-values keeps the released one.
		r := releaseWith(t, set, setOptional, "resources.requests.cpu=250m")
		r.Chart = chart
		old := objectNamed[*appsv1.StatefulSet](t, r.mustRender(t), "coordd")

		r.Chart = ""
		r.Upgrade = true
		r.Live = append([]runtime.Object{tls, auth}, withPods(old, "+++")...)
		upgraded := r.mustRender(t)
		// A pinned image would reject a new flag, and members store their addresses.
		args := podTemplates(upgraded)["coordd"].Spec.Containers[0].Args
		if diff := cmp.Diff(withRelativeJoin(old.Spec.Template.Spec.Containers[0].Args), withRelativeJoin(args)); diff != "" {
			t.Errorf("--set %s: flags of the members (-released +new):\n%s", set, diff)
		}
		r.Defaults = chart
		if diff := cmp.Diff(upgraded, r.mustRender(t)); diff != "" {
			t.Errorf("--set %s: manifest (-without +with --reuse-values):\n%s", set, diff)
		}
		r.Values["image"] = map[string]any{"tag": "v2"} // the chart alone may restart no pod
		r.Live = append([]runtime.Object{tls, auth}, withPods(old, "-++")...)
		expectFailure(t, r, "not ready: coordd-0")
	}
}
