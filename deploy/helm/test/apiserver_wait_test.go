//go:build apiserver

package helmtest

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/released"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
)

// runControllers does what the controllers and the kubelets would, as far as `helm --wait` and
// `helm test` observe it. Every workload succeeds, and only the pod of a Job binds a claim, as with
// WaitForFirstConsumer.
func (s *apiServer) runControllers() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var controllers sync.WaitGroup
	controllers.Go(func() {
		wait.UntilWithContext(ctx, func(ctx context.Context) {
			for _, sync := range []func(context.Context) error{s.syncSets, s.syncBudgets, s.syncJobs, s.syncPods} {
				// Helm changes the objects concurrently.
				if err := sync(ctx); err != nil && ctx.Err() == nil && !apierrors.IsConflict(err) && !apierrors.IsNotFound(err) {
					s.t.Errorf("failed to update a status: %v", err)
				}
			}
		}, 100*time.Millisecond)
	})
	return func() {
		cancel()
		controllers.Wait()
	}
}

// statusClient is the typed client of one kind.
type statusClient[T any] interface {
	UpdateStatus(context.Context, *T, metav1.UpdateOptions) (*T, error)
}

// updateEach stores the status of each item that change has modified.
func updateEach[T any](ctx context.Context, client statusClient[T], items []T, change func(*T) (bool, error)) error {
	for i := range items {
		changed, err := change(&items[i])
		if changed && err == nil {
			_, err = client.UpdateStatus(ctx, &items[i], metav1.UpdateOptions{})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *apiServer) syncSets(ctx context.Context) error {
	sets := s.typed.AppsV1().StatefulSets(releaseNamespace)
	list, err := sets.List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	return updateEach(ctx, sets, list.Items, func(set *appsv1.StatefulSet) (bool, error) {
		n := *set.Spec.Replicas
		set.Status = appsv1.StatefulSetStatus{ObservedGeneration: set.Generation,
			Replicas: n, ReadyReplicas: n, CurrentReplicas: n, UpdatedReplicas: n, AvailableReplicas: n}
		return true, nil
	})
}

func (s *apiServer) syncBudgets(ctx context.Context) error {
	budgets := s.typed.PolicyV1().PodDisruptionBudgets(releaseNamespace)
	list, err := budgets.List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	return updateEach(ctx, budgets, list.Items, func(budget *policyv1.PodDisruptionBudget) (bool, error) {
		budget.Status.ObservedGeneration = budget.Generation
		return true, nil
	})
}

func (s *apiServer) syncJobs(ctx context.Context) error {
	jobs := s.typed.BatchV1().Jobs(releaseNamespace)
	list, err := jobs.List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	return updateEach(ctx, jobs, list.Items, func(job *batchv1.Job) (bool, error) {
		if job.Status.StartTime != nil {
			return false, nil
		}
		setOutcome(job, batchv1.JobComplete)
		return true, s.bindClaims(ctx, job.Spec.Template.Spec)
	})
}

func (s *apiServer) bindClaims(ctx context.Context, spec corev1.PodSpec) error {
	claims := s.typed.CoreV1().PersistentVolumeClaims(releaseNamespace)
	for _, volume := range spec.Volumes {
		if source := volume.PersistentVolumeClaim; source != nil {
			bound := []byte(`{"status": {"phase": "Bound"}}`)
			if _, err := claims.Patch(ctx, source.ClaimName, types.MergePatchType, bound, metav1.PatchOptions{}, "status"); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *apiServer) syncPods(ctx context.Context) error {
	pods := s.typed.CoreV1().Pods(releaseNamespace)
	list, err := pods.List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	return updateEach(ctx, pods, list.Items, func(p *corev1.Pod) (bool, error) {
		p.Status.Phase = corev1.PodSucceeded
		return true, nil
	})
}

func TestAPIServerWaitsForPendingBackupClaim(t *testing.T) {
	s := startAPIServer(t)
	defer s.runControllers()()
	deploy := func(want, chart, set string, flags ...string) {
		t.Helper()
		s.helm(want, append([]string{"upgrade", "--install", "coordd", chart, "--set", "insecure=true," + set}, flags...)...)
	}
	reset := func() {
		s.helm("", "uninstall", "coordd")
		s.deleteClaims("")
	}
	old := releasedChart(t, released.Since("0.5.0")[0])
	deploy("PersistentVolumeClaim", old, "backup.enabled=true", "--wait", "--timeout=5s")
	deploy("", chartDir, "backup.enabled=true", "--wait", "--reuse-values")
	reset()

	for _, set := range []string{"backup.enabled=true", "backup.enabled=true,preflight=false"} {
		deploy("", chartDir, set, "--wait", "--wait-for-jobs")
		deploy("", chartDir, set+",image.tag=next", "--wait=legacy")
		if out := s.helm("", "test", "coordd"); !strings.Contains(out, "coordd-test") {
			t.Errorf("helm test printed %q, want the result of coordd-test", out)
		}
		reset()
	}
}
