//go:build pods && linux

package helmtest

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

func requireContains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Fatalf("%q is missing from:\n%s", part, text)
		}
	}
}

// procFile reads a file from the /proc directory of the pod's process.
func (p *pod) procFile(name string) string {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", p.process.Load().PID(), name))
	testenv.Must(p.k.t, err)
	return string(b)
}

// requireRestricted checks the running process, so that the other tests cannot pass as root.
func requireRestricted(t *testing.T, p *pod) {
	t.Helper()
	requireContains(t, p.procFile("status"), "Uid:\t65532\t", "CapBnd:\t0000000000000000", "NoNewPrivs:\t1")
	requireContains(t, p.procFile("mounts"), "tmpfs / tmpfs ro,")
	for _, name := range []string{"auth/users.yaml", "tls/" + p.Name + ".key"} {
		info, err := os.Stat(fmt.Sprintf("/proc/%d/root/etc/coordd/%s", p.process.Load().PID(), name))
		if testenv.Must(t, err); info.Mode() != 0o440 {
			t.Errorf("%s has mode %v, want 0440", name, info.Mode())
		}
	}
}

func TestPodsInstallAndRollingRestart(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.setDNSDelay(3 * time.Second)
	testenv.Must(t, s.helm(nil))
	requireContains(t, s.runNotes(), podName(0), podName(1), podName(2), "leader")
	before := s.members()
	s.requireUndisturbed(before)
	requireRestricted(t, before[0])
	h := s.holdLock("held")

	// With --leave-on-stop, each restart would remove a member.
	s.rejects(map[string]any{"config": map[string]any{"leave-on-stop": true}}, "leave-on-stop is not supported")
	s.deploy(map[string]any{"podAnnotations": map[string]any{"restarted": "1"}})
	for i, p := range s.members() {
		if p.Status.PodIP == before[i].Status.PodIP {
			t.Fatalf("%s was not replaced", p.Name)
		}
	}
	s.requireUndisturbed(s.members())
	s.awaitVoters(3)
	h.requireHeld()
}

func TestPodsRecoverAfterAllAreKilled(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.deploy(nil)
	fence, id := s.holdLock("before").lock.Fence(), s.clusterID(0)
	set := s.statefulSet()
	s.remove(set)
	s.stop((*pod).kill, s.members()...)
	// The chart disables service links, but a node must also start with them: their names begin with
	// COORDD_, like those of its settings.
	set.Spec.Template.Spec.EnableServiceLinks = nil
	s.apply(set)
	s.awaitRollout()
	requireContains(t, s.pod(podName(0)).procFile("environ"), "COORDD_PORT=tcp://")
	s.awaitVoters(3)
	if got := s.holdLock("after").lock.Fence(); got <= fence || s.clusterID(0) != id {
		t.Errorf("fencing token %d of cluster %s follows %d of cluster %s", got, s.clusterID(0), fence, id)
	}
}

func TestPodsScaleUpAndDown(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.deploy(nil)
	first, h := s.members(), s.holdLock("held")
	five := map[string]any{"replicas": 5}
	s.rejects(five, "lacks the keys "+podName(3)+".crt")
	s.issueCertificates(3, 4)
	s.rejects(map[string]any{"replicas": 5, "bootstrap": map[string]any{"size": 5}}, "bootstrap.size cannot change")
	s.deploy(five)
	s.awaitVoters(5)
	h.requireHeld()

	// The hardest case: the hook must remove the leader.
	s.kubectlExec(0, "leader", "transfer", podName(4))
	s.deploy(map[string]any{"replicas": 3})
	s.awaitVoters(3)
	s.requireUndisturbed(first)
	h.requireHeld()

	// The kept volumes of removed members would never become ready. The notes delete them.
	s.rejects(five, "delete pvc "+claimName(3)+" "+claimName(4))
	s.runNotes()

	// If five voters remained, two running pods could not commit.
	s.kubectlExec(1, "leader", "transfer", podName(0))
	resume := s.suspend(0)
	h.requireHeld()
	resume()
	s.deploy(five)
	s.awaitVoters(5)
	h.requireHeld()
}

// Without its preflight checks, as under `helm template`, the chart cannot reject a kept volume.
func TestPodsRejoinAfterKeptVolumeIsDeleted(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.issueCertificates(3, 4)
	s.deploy(map[string]any{"replicas": 5, "preflight": false})
	h := s.holdLock("held")
	s.deploy(map[string]any{"replicas": 3})
	testenv.Must(t, s.helm(map[string]any{"replicas": 5}))
	for _, i := range []int{3, 4} {
		s.awaitLog(i, "empty data directory")
		if s.pod(podName(i)).ready() {
			t.Fatalf("%s is ready with the volume of a removed member", podName(i))
		}
	}
	s.awaitVoters(3)
	s.loseVolumes(3, 4)
	s.awaitRollout()
	s.awaitVoters(5)
	h.requireHeld()
}

// suspend deletes pods and delays their replacements until resume is called.
func (s *site) suspend(ordinals ...int) (resume func()) {
	set := s.statefulSet()
	s.remove(set) // as `kubectl delete --cascade=orphan` does
	var pods []*pod
	for _, i := range ordinals {
		pods = append(pods, s.pod(podName(i)))
	}
	for _, p := range pods {
		p.skipsHook.Store(true) // a failure does not wait for the quorum
	}
	s.stop(deletePod, pods...)
	return func() { s.apply(set) }
}

// loseVolumes replaces the pods and their volumes.
func (s *site) loseVolumes(ordinals ...int) {
	resume := s.suspend(ordinals...)
	for _, i := range ordinals {
		s.deleteClaim(claimName(i))
	}
	resume()
	s.await("the new pods", func() error {
		if pods := s.members(); len(pods) < int(*s.statefulSet().Spec.Replicas) || slices.ContainsFunc(pods, (*pod).finished) {
			return errors.New("a pod is missing")
		}
		return nil
	})
}

// clusterID returns the ID of the cluster that a pod belongs to.
func (s *site) clusterID(ordinal int) (id string) {
	s.t.Helper()
	c, err := s.connect(podHost(ordinal), "operator", "operator-password")
	testenv.Must(s.t, err)
	defer c.Close()
	s.await("the cluster ID", func() error {
		status, err := c.Operator().Node(s.t.Context(), podName(ordinal))
		if id = status.GetCluster().GetId(); err == nil && id == "" {
			err = errors.New("the node has no cluster")
		}
		return err
	})
	return id
}

func TestPodsReplaceVolume(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.deploy(nil)
	h, id := s.holdLock("held"), s.clusterID(0)
	s.kubectlExec(1, "leader", "transfer", podName(0))
	s.loseVolumes(0)
	s.awaitLog(0, "member replace")
	if s.pod(podName(0)).ready() {
		t.Fatal("a member that lost its data is ready before `member replace`")
	}
	h.requireHeld()
	s.kubectlExec(1, "member", "replace", podName(0), "--timeout=1m")
	s.awaitRollout()
	s.awaitVoters(3)
	if got := s.clusterID(0); got != id {
		t.Fatalf("the replaced member belongs to cluster %s, want %s", got, id)
	}

	// The quorum now depends on the replaced member.
	s.suspend(1)
	h.requireHeld()
}

func TestPodsNeverBootstrapBesideSurvivors(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.issueCertificates(3, 4)
	s.deploy(map[string]any{"replicas": 5})
	s.awaitVoters(5)
	s.freezeDNS() // the survivors cannot contact the new pods, which must find them
	s.loseVolumes(0, 1, 2)
	for i := range 3 {
		p := s.pod(podName(i))
		testenv.Eventually(t, p.Name+" to find the survivors", func() bool {
			if p.ready() {
				t.Fatalf("%s is ready without a quorum of the original cluster", p.Name)
			}
			return strings.Contains(p.log(), "joining instead of bootstrapping")
		})
	}
}

func TestPodsBootstrapOnlyAfterDNSRecovers(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	clear(s.values)
	s.setDNSFails(true)
	testenv.Must(t, s.helm(map[string]any{"insecure": true, "replicas": 1, "bootstrap": map[string]any{"size": 1}}))
	s.awaitLog(0, "waiting to bootstrap")
	if s.pod(podName(0)).ready() {
		t.Fatal("the pod is ready while its lookups fail, want an unready pod")
	}
	s.setDNSFails(false)
	s.awaitRollout()
	s.awaitVoters(1)
}

func TestPodsStayUnreadyWithWrongSetup(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	auth := get[*corev1.Secret](s.cluster, "auth")
	s.remove(auth)
	s.rejects(nil, `Secret "auth" (auth.existingSecret) does not exist`)
	s.apply(auth)

	// One certificate for all pods: the other pods name the mistake, and start once it is fixed.
	for i := range 3 {
		s.setKeys("tls", map[string]string{podName(i) + ".crt": s.pkiFile(podName(0) + ".crt"), podName(i) + ".key": s.pkiFile(podName(0) + ".key")})
	}
	testenv.Must(t, s.helm(nil))
	s.awaitLog(1, "issued for member")
	s.awaitLog(2, "issued for member")
	s.issueCertificates(1, 2)
	s.awaitRollout()
	s.awaitVoters(3)

	// With OrderedReady, the first pod would wait for the others, and they for it.
	if policy := s.statefulSet().Spec.PodManagementPolicy; policy != appsv1.ParallelPodManagement {
		t.Errorf("podManagementPolicy is %q", policy)
	}
}

func TestPodsGrowFromOneInsecureMember(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	clear(s.values)
	s.deploy(map[string]any{"insecure": true, "replicas": 1, "bootstrap": map[string]any{"size": 1}})
	requireContains(t, s.runNotes(), podName(0), "leader")
	h := s.holdLock("held")
	s.deploy(map[string]any{"replicas": 3, "bootstrap": map[string]any{"size": 1, "joinOnly": true}})
	s.awaitVoters(3)
	h.requireHeld()

	s.loseVolumes(0)
	s.awaitLog(0, "coordd member replace")
	s.kubectlExec(1, "member", "replace", podName(0), "--timeout=1m")
	s.awaitRollout()
	s.awaitVoters(3)
	h.requireHeld()
}

func TestPodsKubeletRejectsUnknownFields(t *testing.T) {
	spec := corev1.PodSpec{HostNetwork: true, Containers: []corev1.Container{{
		VolumeMounts:  []corev1.VolumeMount{{Name: "data", SubPath: "a"}},
		LivenessProbe: &corev1.Probe{ProbeHandler: corev1.ProbeHandler{Exec: &corev1.ExecAction{Command: []string{"true"}}}},
	}}}
	requireContains(t, fmt.Sprint(validatePod(spec)), "hostNetwork", "containers.volumeMounts.subPath", "probe.exec.command")
}
