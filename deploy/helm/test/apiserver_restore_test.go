//go:build apiserver

package helmtest

import (
	"context"
	"sync"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
)

// checkRestore runs the restore procedure of the manual on an installed release.
func (s *apiServer) checkRestore() {
	s.createToolbox()
	s.deploy("StatefulSet coordd exists", setRestore)
	s.helm("", "uninstall", "coordd", "--ignore-not-found")
	s.helm("", "uninstall", "coordd", "--ignore-not-found")
	s.deploy("the claim data-coordd-0 of the old cluster exists", setRestore)
	s.deleteClaims("app.kubernetes.io/instance=coordd,app.kubernetes.io/component=server")
	s.expectClaim("coordd-backup")
	s.expectRejectionBesideOldPod(setRestore)

	s.deploy("", setRestore+",restore.file=mistyped.snap,restore.domain=40000")
	s.setRestoreStatus("coordd-restore", batchv1.JobStatus{Failed: 1})
	s.deploy("has not completed", "bootstrap.joinOnly=true")
	s.deploy("", setRestore+",preflight=false")
	s.setRestoreStatus("coordd-restore-2", batchv1.JobStatus{Failed: 1})
	s.deploy("", setRestore)
	s.setRestoreStatus("coordd-restore-3", batchv1.JobStatus{Succeeded: 1})
	s.deploy("", setRestore)

	s.deploy("keep bootstrap.joinOnly=true", "replicas=3")
	s.expectRejectionBesideOldPod("bootstrap.joinOnly=true")
	s.deploy("", "bootstrap.joinOnly=true") // revision 5
	s.expectRejectedRollbackToRestore()
	s.expectReplicas(3)
	s.deploy("another operation", "bootstrap.joinOnly=true")
	s.helm("", "rollback", "coordd", "5", "--no-hooks")
	s.deploy("", "bootstrap.joinOnly=true")
	s.expectClaim("data-coordd-0")
}

func (s *apiServer) createToolbox() {
	out, err := runHelm(s.t, "template", "coordd", chartDir, "--namespace", releaseNamespace,
		"--set", setSecure+",backup.toolbox=true", "--show-only", "templates/toolbox.yaml")
	noError(s.t, err)
	objects, err := decodeStrictly(out)
	noError(s.t, err)
	if len(objects) != 1 {
		s.t.Fatalf("helm template rendered %d objects, want only the toolbox", len(objects))
	}
	noError(s.t, s.create(objects[0]))
}

// expectRejectionBesideOldPod deploys while a deleted member's pod is on a failed node. No kubelet
// confirms the deletion, so the pod stays Terminating.
func (s *apiServer) expectRejectionBesideOldPod(set string) {
	s.t.Helper()
	template := installedSet(s.t, "").Spec.Template
	p := &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
	p.Name, p.Namespace = "coordd-1", releaseNamespace
	p.Spec.NodeName = "failed"
	p.Spec.Volumes = append(p.Spec.Volumes, dataVolume("data-coordd-1"))
	noError(s.t, s.create(p))
	pods := s.typed.CoreV1().Pods(releaseNamespace)
	noError(s.t, pods.Delete(s.t.Context(), p.Name, *metav1.NewDeleteOptions(1)))
	s.deploy("the pod coordd-1 of the old cluster exists", set)
	noError(s.t, pods.Delete(s.t.Context(), p.Name, *metav1.NewDeleteOptions(0)))
}

func (s *apiServer) deleteClaims(selector string) {
	claims := s.typed.CoreV1().PersistentVolumeClaims(releaseNamespace)
	old, err := claims.List(s.t.Context(), metav1.ListOptions{LabelSelector: selector})
	noError(s.t, err)
	for _, claim := range old.Items {
		claim.Finalizers = nil // no controller removes them
		_, err := claims.Update(s.t.Context(), &claim, metav1.UpdateOptions{})
		noError(s.t, err)
		if claim.DeletionTimestamp == nil {
			noError(s.t, claims.Delete(s.t.Context(), claim.Name, metav1.DeleteOptions{}))
		}
	}
}

func (s *apiServer) expectClaim(name string) {
	s.t.Helper()
	claim, err := s.typed.CoreV1().PersistentVolumeClaims(releaseNamespace).Get(s.t.Context(), name, metav1.GetOptions{})
	noError(s.t, err)
	if claim.DeletionTimestamp != nil {
		s.t.Errorf("the claim %s is being deleted, want it retained", name)
	}
}

// setRestoreStatus acts as the Job controller. The named Job must be the only restore Job.
func (s *apiServer) setRestoreStatus(name string, status batchv1.JobStatus) {
	s.t.Helper()
	jobs := s.typed.BatchV1().Jobs(releaseNamespace)
	found, err := jobs.List(s.t.Context(), metav1.ListOptions{LabelSelector: "app.kubernetes.io/component=restore"})
	noError(s.t, err)
	if len(found.Items) != 1 || found.Items[0].Name != name {
		s.t.Fatalf("the restore Jobs are %v, want only %s", found.Items, name)
	}
	job := &found.Items[0]
	job.Status = status
	_, err = jobs.UpdateStatus(s.t.Context(), job, metav1.UpdateOptions{})
	noError(s.t, err)
}

// expectRejectedRollbackToRestore acts as the kubelet, which reports that the hook's pod has failed.
func (s *apiServer) expectRejectedRollbackToRestore() {
	const name = "coordd-cannot-roll-back-to-a-restore"
	pods := s.typed.CoreV1().Pods(releaseNamespace)
	var kubelet sync.WaitGroup
	defer kubelet.Wait()
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	kubelet.Go(func() {
		var hook *corev1.Pod
		err := wait.PollUntilContextCancel(ctx, 50*time.Millisecond, true, func(ctx context.Context) (_ bool, err error) {
			hook, err = pods.Get(ctx, name, metav1.GetOptions{})
			return err == nil, nil
		})
		if err == nil {
			hook.Status.Phase = corev1.PodFailed
			_, err = pods.UpdateStatus(s.t.Context(), hook, metav1.UpdateOptions{})
		}
		if err != nil {
			s.t.Errorf("failed to set the status of %s: %v", name, err)
		}
	})
	s.helm(name, "rollback", "coordd")
}
