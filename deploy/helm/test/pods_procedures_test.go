//go:build pods && linux

package helmtest

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/released"
	"github.com/coordd/coordd/internal/test/testenv"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

// These tests run the manual's procedures with one member down, and with an interruption.

// takeDown kills the container of a pod. No pod of that name starts until repair is called.
func (s *site) takeDown(ordinal int) (repair func()) {
	p := s.pod(podName(ordinal))
	s.broken.Store(p.Name, true)
	if process := p.process.Load(); process != nil {
		process.Kill()
	}
	testenv.Eventually(s.t, p.Name+" to become unready", func() bool { return !p.ready() })
	s.logf("%s is down", p.Name)
	return func() { s.broken.Delete(p.Name) }
}

// awaitUpdated waits until the pods are available with the current template.
func (s *site) awaitUpdated(ordinals ...int) {
	s.t.Helper()
	set := s.statefulSet()
	for _, i := range ordinals {
		testenv.Eventually(s.t, podName(i)+" to be updated", func() bool { return available(set, s.pod(podName(i))) })
	}
}

func (s *site) awaitDeletion(p *pod) {
	s.t.Helper()
	testenv.Eventually(s.t, "the deletion of "+p.Name, func() bool { return p.ctx.Err() != nil })
}

// requireKeepsRunning fails if a deleted pod stops within the period.
func (s *site) requireKeepsRunning(p *pod, period time.Duration) {
	s.t.Helper()
	s.awaitDeletion(p)
	select {
	case <-p.done:
		s.t.Fatalf("%s stopped, want the pod to run while the quorum needs its vote", p.Name)
	case <-time.After(period):
	}
}

// holdLockAt returns a holder that the Service has connected to the given pod.
func (s *site) holdLockAt(ordinal int) *holder {
	s.t.Helper()
	s.preferredEndpoint.Store(s.pod(podName(ordinal)))
	defer s.preferredEndpoint.Store(nil)
	return s.holdLock("held-at-" + podName(ordinal))
}

// requireRenewed is requireHeld after the current lease would have expired without a renewal.
func requireRenewed(holders ...*holder) {
	const defaultTTL = 15 * time.Second
	sleep(holders[0].lock.Context(), defaultTTL)
	for _, h := range holders {
		h.t.Helper()
		h.requireHeld()
	}
}

func imageTag(tag string) map[string]any { return map[string]any{"image": map[string]any{"tag": tag}} }

func TestPodsUpgradeWithMemberDown(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.deploy(nil)
	pods, h := s.members(), s.holdLock("held")
	repair := s.takeDown(0)
	change := imageTag("2")
	s.rejects(change, "not ready: coordd-0")
	h.requireHeld()
	change["preflight"] = false
	s.rejects(change, "start or replace coordd-0")
	change["replicas"] = 5
	s.rejects(change, "start or replace coordd-0")
	change["replicas"] = 3
	requireContains(t, fmt.Sprint(s.rollback(1)), "would lose the quorum", "start or replace coordd-0")
	s.requireUndisturbed(pods[1:])

	// The repair of the manual. The hook must use the current password, not that of the pod's start.
	s.setKeys("auth", map[string]string{
		"users.yaml": strings.Replace(siteUsers, "operator-password", "changed-password", 1), "admin-password": "changed-password",
	})
	for _, i := range []int{1, 2} {
		s.await("the new password", func() error {
			_, err := pods[i].exec("coordd", "status", "--nats-url=tls://"+podHost(i)+":4222")
			return err
		})
	}
	change["preflight"] = true
	change["rollout"] = map[string]any{"force": true}
	testenv.Must(t, s.helm(change))
	s.requireKeepsRunning(pods[2], 30*time.Second) // the hook's timeout for an outage, and the shutdown delay
	s.stop(deletePod, pods[0])
	repair()
	s.awaitRollout()
	h.requireHeld()
}

func TestPodsUpgradeSurvivesFailureHalfway(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.deploy(nil)
	pods, h := s.members(), s.holdLock("held")
	testenv.Must(t, s.helm(imageTag("2")))
	testenv.Eventually(t, "the first new pod", func() bool {
		p := s.pod(podName(2))
		return p != nil && p != pods[2] && p.ready()
	})
	repair := s.takeDown(0)
	s.requireKeepsRunning(pods[1], stopTogetherLimit)
	h.requireHeld()
	testenv.Must(t, s.helm(imageTag("2")))
	repair()
	s.awaitRollout()
	h.requireHeld()
}

func TestPodsRollBackFailedUpgrade(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	// OpenShift assigns such IDs.
	s.deploy(map[string]any{"podSecurityContext": map[string]any{"runAsUser": 1000680000, "runAsGroup": 0, "fsGroup": 1000680000}})
	pods, h := s.members(), s.holdLock("held")
	testenv.Must(t, s.helm(imageTag(missingTag)))

	// A Service proxy can still send new connections to the stopping pod.
	config := &tls.Config{RootCAs: s.roots, ServerName: siteHost}
	testenv.Eventually(t, "the stopping pod to fail /readyz", func() bool {
		status, _, err := httpGet(t.Context(), "https://"+pods[2].Status.PodIP+":8411/readyz", config, nil)
		testenv.Must(t, err)
		return status != http.StatusOK
	})
	c, err := s.connect(podHost(2), "app", "app-password")
	testenv.Must(t, err)
	testenv.Must(t, c.Close())

	testenv.Eventually(t, "the pod to stop", pods[2].finished)
	testenv.Must(t, s.rollback(1))
	s.awaitRollout()
	s.awaitVoters(3)
	s.requireUndisturbed(pods[:2])
	h.requireHeld()
}

func TestPodsScaleAndReplaceWithMemberDown(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.issueCertificates(3, 4)
	s.deploy(nil)
	pods, h := s.members(), s.holdLock("held")
	repair := s.takeDown(0)
	h.requireHeld()
	_, err := pods[2].exec("coordd", "member", "can-stop", podName(1))
	requireContains(t, fmt.Sprint(err), "would lose its quorum", podName(0))

	testenv.Must(t, s.helm(map[string]any{"replicas": 5}))
	s.awaitUpdated(3, 4)
	s.awaitVoters(5)
	h.requireHeld()

	s.kubectlExec(2, "member", "can-stop", podName(3))
	s.loseVolumes(3)
	s.awaitLog(3, "member replace")
	s.kubectlExec(2, "member", "replace", podName(3), "--timeout=1m")
	s.awaitUpdated(3)
	s.awaitVoters(5)
	h.requireHeld()

	change := imageTag("2")
	change["replicas"] = 3
	s.rejects(change, "not ready: coordd-0")
	change["preflight"] = false
	s.rejects(change, "start or replace coordd-0")
	s.awaitVoters(5)
	h.requireHeld()
	holders := []*holder{h, s.holdLockAt(3), s.holdLockAt(4)}
	testenv.Must(t, s.helm(map[string]any{"replicas": 3}))
	s.awaitVoters(3)
	requireRenewed(holders...)
	repair()
	s.awaitRollout()
	s.requireUndisturbed(pods[1:])
	h.requireHeld()
}

func TestPodsUpgradeFiveWithMemberDown(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.issueCertificates(3, 4)
	s.deploy(map[string]any{"replicas": 5})
	h := s.holdLock("held")
	repair := s.takeDown(0)
	testenv.Must(t, s.helm(imageTag("2")))
	s.awaitUpdated(4, 3, 2, 1)
	repair()
	s.awaitRollout()
	h.requireHeld()
}

func TestPodsResumeInterruptedScaling(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.issueCertificates(3, 4)
	s.deploy(nil)
	h := s.holdLock("held")
	s.broken.Store(podName(4), true)
	testenv.Must(t, s.helm(map[string]any{"replicas": 5}))
	s.awaitVoters(4)
	s.stop((*pod).kill, s.pod(podName(3)))
	h.requireHeld()
	s.broken.Delete(podName(4))
	s.deploy(map[string]any{"replicas": 5})
	s.awaitVoters(5)

	// The first attempt ends after one removal, and the second before Helm applies the StatefulSet.
	change := imageTag("2")
	change["replicas"] = 3
	s.kubectlExec(0, "leader", "transfer", podName(0))
	holders := []*holder{h, s.holdLockAt(3), s.holdLockAt(4)}
	s.kubectlExec(0, "member", "remove", podName(3))
	_, err := s.prepare(change)
	testenv.Must(t, err)
	requireRenewed(holders...)
	s.deploy(change)
	s.awaitVoters(3)
	h.requireHeld()
}

// A removed member stops advertising the other servers, so its clients depend on the Service. Here
// the Service selects the removed pod for as long as possible.
func TestPodsLeaveServiceBeforeLeasesEnd(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.deploy(nil)
	s.kubectlExec(0, "leader", "transfer", podName(0))
	s.preferredEndpoint.Store(s.pod(podName(2)))
	var holders []*holder
	for i := range 5 {
		holders = append(holders, s.holdLock(fmt.Sprint("held-", i)))
		sleep(t.Context(), time.Second) // spreads the renewals over their interval
	}
	s.kubectlExec(0, "member", "remove", podName(2))
	requireRenewed(holders...)
}

func TestPodsResumeInterruptedReplacement(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.deploy(nil)
	h := s.holdLock("held")
	s.loseVolumes(1)
	s.awaitLog(1, "member replace")
	repair := s.takeDown(1)
	s.await("the replacement to begin", func() error {
		_, err := s.pod(podName(0)).exec("coordd", "member", "replace", podName(1), "--timeout=5s")
		if members := s.kubectlExec(0, "member", "ls"); !strings.Contains(members, "learner") {
			return fmt.Errorf("member replace returned %v and left no learner:\n%s", err, members)
		}
		return nil
	})
	s.rejects(imageTag("2"), "not ready: coordd-1")
	h.requireHeld()

	s.kubectlExec(0, "member", "can-stop", podName(1))
	s.loseVolumes(1)
	rerun := make(chan error, 1)
	go func() {
		_, err := s.pod(podName(0)).exec("coordd", "member", "replace", podName(1), "--timeout=1m")
		rerun <- err
	}()
	repair()
	// The new pod can complete the first replacement before the command runs.
	if err := <-rerun; err != nil {
		requireContains(t, err.Error(), "--force")
	}
	s.awaitRollout()
	s.awaitVoters(3)
	s.takeDown(2)
	h.requireHeld()
}

// rotateCA runs the steps of docs/security.md from the CA in oldDir to the CA in newDir, and waits
// for the pods after each step. New certificates show when a pod has loaded the Secret.
func (s *site) rotateCA(oldDir, newDir string, pods []*pod) {
	s.pki = oldDir
	oldCA := s.pkiFile("ca.crt")
	s.pki = newDir
	newCA := s.pkiFile("ca.crt")
	for _, step := range []struct{ issuer, bundle string }{{oldDir, oldCA + newCA}, {newDir, oldCA + newCA}, {newDir, newCA}} {
		s.pki = step.issuer
		s.setKeys("tls", map[string]string{"ca.crt": step.bundle})
		s.issueCertificates(0, 1, 2)
		s.awaitCertificates(pods...)
	}
}

func TestPodsResumeCARotationWithMemberDown(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	oldDir, oldCA := s.pki, s.pkiFile("ca.crt")
	s.setKeys("tls", map[string]string{"ca.crt": oldCA + s.newCA()})
	s.deploy(nil)
	pods, h := s.members(), s.holdLock("held")

	// The first attempt ends after one new certificate, and that pod restarts.
	s.issueCertificates(2)
	s.stop(deletePod, pods[2])
	s.awaitRollout()
	repair := s.takeDown(0)
	h.requireHeld()

	s.rotateCA(oldDir, s.pki, s.members()[1:])
	repair()
	s.awaitRollout()
	s.takeDown(1)
	h.requireHeld()
}

func TestPodsSurviveCARenewalByCertManager(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	testenv.Must(t, s.helm(map[string]any{
		"tls":            map[string]any{"certManager": map[string]any{"issuerRef": map[string]any{"name": "ca"}}},
		"backup":         map[string]any{"enabled": true},
		"serviceMonitor": map[string]any{"enabled": true},
	}))
	s.issueAsCertManager()
	s.awaitRollout()
	s.newCA()
	h := s.holdLock("held")
	testenv.Must(t, s.helm(map[string]any{"replicas": 5}))
	s.issueAsCertManager()
	s.awaitRollout()
	s.awaitVoters(5)
	s.awaitMetrics(5)

	// The first Secret now has the new CA, but the Jobs reach only pods with the old one.
	repair := s.takeDown(0)
	s.remove(get[*corev1.Secret](s.cluster, podName(0)+"-tls"))
	s.issueAsCertManager()
	cron := get[*batchv1.CronJob](s.cluster, siteName+"-backup")
	_, err := s.runJob(cron.Name, cron.Spec.JobTemplate.Spec)
	testenv.Must(t, err)
	testenv.Must(t, s.helm(map[string]any{"replicas": 3}))
	s.stop(deletePod, s.pod(podName(0)))
	repair()
	s.awaitRollout()
	s.stop(deletePod, s.pod(podName(1)))
	s.awaitRollout()
	s.awaitMetrics(3)
	h.requireHeld()
}

func TestPodsEnableTLSInTwoUpgrades(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	secure := s.values
	secure["insecure"] = false
	s.values = map[string]any{"insecure": true}
	s.deploy(nil)
	plain := s.holdLock("plain")
	s.rejects(secure, "in one step")
	testenv.Must(t, s.helm(map[string]any{"tls": secure["tls"]}))
	s.rejects(secure, "in one step")
	s.awaitRollout()
	plain.requireHeld()
	testenv.Must(t, plain.client.Close())

	s.values["insecure"] = false // the next client uses TLS and a password
	h := s.holdLock("held")
	s.deploy(secure)
	h.requireHeld()
}

// isolateWithReleasedImage is isolate for a test whose pods also run the released binary.
func isolateWithReleasedImage(t *testing.T, r released.Release) bool {
	if os.Getenv(envReleasedBinary) != "" { // the isolated process builds nothing
		return isolate(t)
	}
	return isolate(t, envReleasedImage+"=coordd:"+r.Version, envReleasedBinary+"="+r.Binary(t))
}

func TestPodsUpgradeReleasedChart(t *testing.T) {
	t.Parallel()
	forEachChartRelease(t, testPodsUpgradeReleasedChart)
}

func testPodsUpgradeReleasedChart(t *testing.T, from released.Release) {
	if !isolateWithReleasedImage(t, from) {
		return
	}
	s := newSite(t)
	s.noWildcard.Store(true) // the released charts cannot bootstrap with one
	s.chart = releasedChart(t, from)
	s.deploy(nil)
	h := s.holdLock("held")
	s.noWildcard.Store(false)
	s.chart = ""
	version := installedSet(t, "").Labels["app.kubernetes.io/version"]
	finish := map[string]any{"upgrade": map[string]any{"finish": version}}
	s.rejects(finish, "cannot finish the upgrade to "+version)
	s.deploy(nil)
	s.awaitVoters(3)
	h.requireHeld()
	requireContains(t, s.kubectlExec(0, "check", "cluster"), "can return to release "+from.Version)

	pods := s.members()
	s.deploy(finish)
	requireContains(t, s.kubectlExec(0, "status", "-o", "json"), `"upgrade":{"finished":true`)
	h.requireHeld()
	s.requireUndisturbed(pods)
}

func TestPodsUpgradeReleasedChartWithPinnedImage(t *testing.T) {
	t.Parallel()
	forEachChartRelease(t, testPodsUpgradeReleasedChartWithPinnedImage)
}

func testPodsUpgradeReleasedChartWithPinnedImage(t *testing.T, from released.Release) {
	if !isolateWithReleasedImage(t, from) {
		return
	}
	s := newSite(t)
	s.noWildcard.Store(true) // the released charts cannot bootstrap with one
	s.chart = releasedChart(t, from)
	s.values["tls"] = map[string]any{"certManager": map[string]any{"issuerRef": map[string]any{"name": "ca"}}}
	s.values["backup"] = map[string]any{"enabled": true}
	testenv.Must(t, s.helm(imageTag(from.Version)))
	s.issueAsCertManager()
	s.awaitRollout()
	h := s.holdLock("held")
	s.noWildcard.Store(false)
	s.chart = ""
	s.deploy(nil)

	// The hooks and the backup also run the released binary.
	testenv.Must(t, s.rollback(2))
	cron := get[*batchv1.CronJob](s.cluster, siteName+"-backup")
	_, err := s.runJob(cron.Name, cron.Spec.JobTemplate.Spec)
	testenv.Must(t, err)
	s.awaitVoters(3)
	h.requireHeld()
}
