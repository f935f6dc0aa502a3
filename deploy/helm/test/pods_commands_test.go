//go:build pods && linux

package helmtest

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/spf13/pflag"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// This file runs the kubectl and helm commands of the manual and of the release's notes.

// runDocumented runs a shell block of the manual until a command fails. variables replace the
// block's own assignments.
func (s *site) runDocumented(page, marker string, variables map[string]string) error {
	s.t.Helper()
	script := strings.ReplaceAll(documentedBlock(s.t, page, marker), "\\\n", " ")
	for line := range strings.Lines(os.Expand(script, func(name string) string { return variables[name] })) {
		args := strings.Fields(strings.TrimSuffix(strings.TrimSpace(line), "&&"))
		if strings.Contains(args[0], "=") {
			continue
		}
		if _, err := s.runCommand(args); err != nil {
			return fmt.Errorf("%s: %w", strings.Join(args, " "), err)
		}
	}
	return nil
}

// runNotes runs the kubectl commands of the release's notes, and returns their output.
func (s *site) runNotes() (out string) {
	s.t.Helper()
	for line := range strings.Lines(s.notes) {
		if strings.HasPrefix(strings.TrimSpace(line), "kubectl -n "+s.namespace+" ") {
			text, err := s.runCommand(strings.Fields(line))
			testenv.Must(s.t, err)
			out += text
		}
	}
	return out
}

func (s *site) runCommand(command []string) (output string, err error) {
	s.t.Helper()
	s.logf("%s", strings.Join(command, " "))
	f := pflag.NewFlagSet(command[0], pflag.ContinueOnError)
	f.StringP("namespace", "n", "", "")
	f.BoolP("stdin", "i", false, "")
	f.BoolP("tty", "t", false, "")
	f.Bool("ignore-not-found", false, "")
	selector := f.StringP("selector", "l", "", "")
	cascade := f.String("cascade", "", "")
	force := f.Bool("force", false, "")
	wait := f.Bool("wait", true, "")
	grace := f.Int64("grace-period", 0, "")
	timeout := f.Duration("timeout", testenv.Timeout, "")
	testenv.Must(s.t, f.Parse(command))
	args := f.Args()
	matching, err := labels.ConvertSelectorToLabelsMap(*selector)
	testenv.Must(s.t, err)
	selected := func(o metav1.Object) bool {
		return slices.Contains(args[3:], o.GetName()) || len(matching) > 0 && matching.AsSelector().Matches(labels.Set(o.GetLabels()))
	}

	var awaited []*pod
	switch operation := strings.Join(args[:3], " "); {
	case operation == "helm uninstall "+siteName:
		s.uninstall()
	case operation == "kubectl delete statefulset" && *cascade == "orphan":
		s.remove(&appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Name: args[3]}})
	case operation == "kubectl rollout status":
		s.awaitRollout()
	case args[1] == "exec":
		return s.execTarget(args[2]).exec(args[3:]...)
	case operation == "kubectl delete pvc":
		for _, claim := range list[*corev1.PersistentVolumeClaim](s.cluster) {
			if selected(claim) {
				awaited = append(awaited, s.usersOf(claim.Name)...)
				s.deleteClaim(claim.Name)
			}
		}
	case operation == "kubectl delete pod":
		awaited = slices.DeleteFunc(s.selectPods(nil), func(p *pod) bool { return !selected(p) })
		for _, p := range awaited {
			if *force {
				p.forceDelete()
			} else if *grace > 0 {
				p.deleteWithin(seconds(*grace))
			} else {
				p.delete()
			}
		}
	default:
		s.t.Fatalf("the command %q is not implemented", command)
	}
	if !*wait {
		return "", nil
	}
	return "", s.awaitGone(*timeout, awaited...)
}

// execTarget returns the pod that `kubectl exec` selects: for a Service, the oldest ready one.
func (s *site) execTarget(name string) *pod {
	s.t.Helper()
	service, isService := strings.CutPrefix(name, "service/")
	if !isService {
		return s.pod(name)
	}
	ready := s.endpoints(get[*corev1.Service](s.cluster, service))
	if len(ready) == 0 {
		s.t.Fatalf("the Service %s has no ready pod, want one for kubectl exec", service)
	}
	return ready[0]
}

// awaitGone waits for the deletion of pods. A pod on an unreachable node would outlast any timeout.
func (s *site) awaitGone(timeout time.Duration, pods ...*pod) error {
	var stuck error
	err := testenv.PollFor(timeout, "the deletion of the pods", func() error {
		for _, p := range pods {
			switch {
			case p.finished():
			case p.nodeLost.Load():
				stuck = fmt.Errorf("timed out: %s stays Terminating", p.Name)
			default:
				return errors.New(p.Name + " still runs")
			}
		}
		return nil
	})
	s.syncClaims()
	return errors.Join(err, stuck)
}

// uninstall does what `helm uninstall` and the garbage collector do, and does not wait.
func (s *site) uninstall() {
	s.deleteRelease()
	for _, p := range s.members() {
		p.delete()
	}
}

// deleteRelease deletes the release's objects, but no pod.
func (s *site) deleteRelease() {
	for _, o := range list[metav1.Object](s.cluster) {
		// The simulated proxy cannot release the address of a Service.
		if service, ok := o.(*corev1.Service); ok && service.Spec.ClusterIP != corev1.ClusterIPNone {
			continue
		}
		if o.GetLabels()["app.kubernetes.io/managed-by"] == "Helm" && o.GetAnnotations()["helm.sh/resource-policy"] != "keep" {
			s.remove(o)
		}
	}
	s.notes = ""
	s.revisions = nil
	s.logf("the release is uninstalled")
}

// runPod runs a pod once, and returns its log. The error contains the log too.
func (s *site) runPod(name string, template corev1.PodTemplateSpec) (log string, err error) {
	p, err := s.runJob(name, batchv1.JobSpec{BackoffLimit: new(int32(0)), Template: template})
	return p.log(), err
}

// helmTest does what `helm test --logs` does.
func (s *site) helmTest() (log string, err error) {
	s.t.Helper()
	hooks := hooksOf(s.revisions[len(s.revisions)-1].manifest, "test")
	if len(hooks) != 1 {
		s.t.Fatalf("the release has %d test hooks, want one", len(hooks))
	}
	hook := hooks[0].(*corev1.Pod)
	return s.runPod(hook.Name, corev1.PodTemplateSpec{ObjectMeta: hook.ObjectMeta, Spec: hook.Spec})
}
