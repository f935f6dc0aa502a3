//go:build apiserver

package helmtest

import (
	"regexp"
	"testing"

	"github.com/coordd/coordd/internal/test/released"
	batchv1 "k8s.io/api/batch/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// patchSet patches the StatefulSet as kubectl does.
func (s *apiServer) patchSet(kind types.PatchType, patch string, subresource ...string) {
	s.t.Helper()
	err := s.typed.AppsV1().RESTClient().Patch(kind).Namespace(releaseNamespace).Resource("statefulsets").Name("coordd").
		SubResource(subresource...).Param("fieldManager", "kubectl").Body([]byte(patch)).Do(s.t.Context()).Error()
	noError(s.t, err)
}

// upgrade changes only the given values. The argument want is that of helm.
func (s *apiServer) upgrade(want, set string) (output string) {
	s.t.Helper()
	return s.helm(want, "upgrade", "coordd", chartDir, "--reuse-values", "--timeout=1m", "--set", set)
}

func TestAPIServerUpgradesReleasedChart(t *testing.T) {
	forEachChartRelease(t, testAPIServerUpgradesReleasedChart)
}

func testAPIServerUpgradesReleasedChart(t *testing.T, from released.Release) {
	s := startAPIServerWithCRDs(t)
	tls, auth := placeholderSecrets(5)
	auth.Data["read-token"] = []byte("x")
	noError(t, s.create(tls))
	noError(t, s.create(auth))
	const values = setSecure + "," + setOptional + "," + setTuning + ",replicas=5,persistence.size=1.5Gi,resources.requests.cpu=0.5"
	s.helm("", "install", "coordd", releasedChart(t, from), "--set", values)

	s.patchSet(types.MergePatchType, `{"status": {"replicas": 5, "readyReplicas": 3}}`, "status")
	s.upgrade("below the quorum of 3", "image.tag=v2") // the chart alone may restart no pod
	s.patchSet(types.MergePatchType, `{"status": {"readyReplicas": 5}}`, "status")
	s.upgrade("", "") // revision 2
	s.finishHook(batchv1.JobComplete, func() { s.helm("", "rollback", "coordd", "1") })
	s.helm("", "upgrade", "coordd", chartDir, "--set", values)

	// The API server's defaults and normalized quantities are no reason for a restart.
	s.patchSet(types.MergePatchType, `{"status": {"readyReplicas": 3}}`, "status")
	s.upgrade("", "backup.keep=5")
	s.upgrade("below the quorum of 3", "image.tag=v2")
	s.upgrade("", "image.tag=v2,rollout.force=true")
	s.upgrade("", "rollout.force=false")
	s.finishJobs("coordd-quorum-check", batchv1.JobFailed, func() { s.helm("coordd-quorum-check", "rollback", "coordd", "2") })
	// Helm leaves the rejected revision pending. The manual deletes that revision.
	pending := metav1.ListOptions{LabelSelector: "owner=helm,status=pending-rollback"}
	noError(t, s.typed.CoreV1().Secrets(releaseNamespace).DeleteCollection(t.Context(), metav1.DeleteOptions{}, pending))
	s.patchSet(types.MergePatchType, `{"status": {"readyReplicas": 5}}`, "status")

	s.checkValidationPrecedesRemoval()
}

// checkValidationPrecedesRemoval requires a release with five ready pods.
func (s *apiServer) checkValidationPrecedesRemoval() {
	s.upgrade("persistence.size cannot change", "replicas=3,persistence.size=16Gi")
	s.upgrade("must be less than or equal to memory limit", "replicas=3,resources.limits.memory=1Mi")
	s.upgrade("spec.schedule", "replicas=3,backup.schedule=hourly")
	s.patchSet(types.MergePatchType, `{"spec": {"replicas": 3}}`, "scale")
	s.patchSet(types.MergePatchType, `{"spec": {"replicas": 5}}`, "scale")
	message := s.upgrade(`"kubectl" owns .spec.replicas`, "replicas=3")
	_, err := s.typed.BatchV1().Jobs(releaseNamespace).Get(s.t.Context(), "coordd-scale-down", metav1.GetOptions{})
	if !apierrors.IsNotFound(err) {
		s.t.Fatalf("reading the scale-down Job after rejected upgrades returned %v, want NotFound", err)
	}

	remedy := regexp.MustCompile(`--type=json -p '(.*)'`).FindStringSubmatch(message)
	if remedy == nil {
		s.t.Fatalf("the conflict's message is %q, want a kubectl patch command", message)
	}
	s.patchSet(types.JSONPatchType, remedy[1])
	s.finishHook(batchv1.JobComplete, func() { s.upgrade("", "replicas=3,image.tag=v3") })
	s.expectReplicas(3)
	_, err = s.typed.AppsV1().StatefulSets(releaseNamespace).Get(s.t.Context(), "coordd-check", metav1.GetOptions{})
	if !apierrors.IsNotFound(err) {
		s.t.Errorf("reading the StatefulSet's copy after the upgrade returned %v, want NotFound", err)
	}
}
