//go:build pods && linux

package helmtest

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/released"
	"github.com/coordd/coordd/internal/test/testenv"
	batchv1 "k8s.io/api/batch/v1"
)

// These tests cover deleted releases, failed nodes, search domains and the pods of clients.

// stopTogetherLimit is how long the pods may run once every running member is stopping.
const stopTogetherLimit = 2 * time.Minute

// stopStaggered deletes the first n pods, and the others once those are gone. The others then form
// a quorum that needs each of them.
func (s *site) stopStaggered(n int) {
	s.t.Helper()
	pods := s.members()
	for _, p := range pods[:n] {
		s.stop(deletePod, p)
	}
	for _, p := range pods[n:] {
		p.delete()
	}
	testenv.Must(s.t, s.awaitGone(stopTogetherLimit, pods...))
	var logs string
	for _, p := range pods[n:] {
		logs += p.log()
	}
	requireContains(s.t, logs, "every running member is stopping")
}

func TestPodsStopAfterUninstall(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.deploy(nil)
	s.deleteRelease()
	s.stopStaggered(1)
}

// The deletion of a namespace keeps the Services until the pods are gone.
func TestPodsStopAfterNamespaceDeletion(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.values = map[string]any{"insecure": true, "replicas": 5}
	s.deploy(nil)
	s.awaitVoters(5)
	s.remove(s.statefulSet())
	s.stopStaggered(2)
}

// replaceVolume runs the guide's procedure.
func (s *site) replaceVolume(ordinal int) error {
	return s.runDocumented(guide, "member replace", map[string]string{"pod": podName(ordinal)})
}

func TestPodsReplaceVolumeOfFailedNode(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.deploy(nil)
	s.kubectlExec(1, "leader", "transfer", podName(1))
	pods, h := s.members(), s.holdLockAt(1)
	pods[0].powerOffNode()
	pods[0].delete() // the eviction
	s.await("the guide to reject the replacement of a needed member", func() error {
		_, err := pods[1].exec("coordd", "member", "can-stop", podName(2))
		if !strings.Contains(fmt.Sprint(err), "would lose its quorum") {
			return fmt.Errorf("member can-stop returned %v", err)
		}
		return nil
	})
	requireContains(t, fmt.Sprint(s.replaceVolume(2)), "would lose its quorum")
	s.requireUndisturbed(pods[1:])

	testenv.Must(t, s.replaceVolume(0))
	s.awaitRollout()
	s.awaitVoters(3)
	s.takeDown(2)
	h.requireHeld()
}

func TestPodsReplaceVolumeWhileOldMemberRuns(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.deploy(nil)
	s.kubectlExec(1, "leader", "transfer", podName(1))
	old, h := s.pod(podName(0)), s.holdLockAt(1)
	old.isolateNode()
	// Without a terminal, the flag replaces the confirmation.
	if err := s.replaceVolume(0); err != nil {
		requireContains(t, err.Error(), "is reachable", "--force")
		s.kubectlExec(1, "member", "replace", podName(0), "--force", "--timeout=1m")
	}
	s.awaitRollout()
	s.awaitVoters(3)

	// The quorum now depends on the new pod, although the old process has the same name.
	s.takeDown(2)
	h.requireHeld()
}

// The new pod of an interrupted replacement joins on its own, while the members' name server still
// returns the old address.
func TestPodsRepeatReplacementBeforeNameResolves(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.deploy(nil)
	s.deploy(map[string]any{"bootstrap": map[string]any{"joinOnly": true}})
	s.freezeDNS()
	repair := s.takeDown(1)
	s.loseVolumes(1)
	replace := []string{"member", "replace", podName(1), "--timeout=5s"}
	s.kubectlExec(0, replace...)
	repair()
	s.awaitLog(1, "peer connected") // with joinOnly, a node has peers only after its admission
	s.kubectlExec(0, replace...)
	s.thawDNS()
	s.awaitRollout()
	s.awaitVoters(3)
	if log := s.pod(podName(1)).log(); strings.Contains(log, "member address differs") {
		t.Errorf("the new pod logged:\n%s\nwant no difference between --join and the stored addresses", log)
	}
}

// The binary of 0.5.0 neither completes the names itself nor notices that all members are stopping.
func TestPodsInstallAndStopReleasedImage(t *testing.T) {
	release := released.Since("0.5.0")[0]
	if !isolateWithReleasedImage(t, release) {
		return
	}
	s := newGuideSite(t)
	s.deploy(imageTag(release.Version))
	_, err := s.helmTest()
	testenv.Must(t, err)
	s.takeDown(2)
	testenv.Must(t, s.stopOldCluster())
}

// newGuideSite is newSite with the guide's users.
func newGuideSite(t *testing.T) *site {
	s := newSite(t)
	_, users, _ := strings.Cut(documentedBlock(t, guide, "users.yaml <<END"), "<<END\n")
	users, _, _ = strings.Cut(users, "END\n")
	passwords := map[string]string{"admin": "operator-password", "app": "app-password"}
	s.setKeys("auth", map[string]string{"users.yaml": os.Expand(users, func(name string) string { return passwords[name] })})
	return s
}

func TestPodsHelmTest(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newGuideSite(t)
	s.deploy(nil)
	before := s.holdLock("before").lock.Fence()
	log, err := s.helmTest()
	testenv.Must(t, err)
	requireContains(t, log, "3/3 voters up")
	if after := s.holdLock("after").lock.Fence(); after != before+2 {
		t.Errorf("the fencing tokens around the test are %d and %d, want one lock between them", before, after)
	}

	s.takeDown(0)
	_, err = s.helmTest()
	requireContains(t, fmt.Sprint(err), "coordd-0 is unreachable")

	s.setKeys("auth", map[string]string{"users.yaml": siteUsers})
	s.await("the test to name the missing permission", func() error {
		if _, err := s.helmTest(); !strings.Contains(fmt.Sprint(err), "namespaces: [default]") {
			return fmt.Errorf("helm test returned %v", err)
		}
		return nil
	})
}

func TestPodsHelmTestWithoutOwnCertificates(t *testing.T) {
	t.Parallel()
	for name, values := range map[string]map[string]any{
		"insecure": {"insecure": true},
		"cert-manager": {
			"tls":  map[string]any{"certManager": map[string]any{"issuerRef": map[string]any{"name": "ca"}}},
			"auth": map[string]any{"existingSecret": "auth"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			if !isolate(t) {
				return
			}
			s := newGuideSite(t)
			s.values = values
			testenv.Must(t, s.helm(nil))
			s.issueAsCertManager()
			s.awaitRollout()
			_, err := s.helmTest()
			testenv.Must(t, err)
		})
	}
}

func TestPodsRunCronJobRecipe(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newGuideSite(t)
	s.deploy(nil)
	secret := regexp.MustCompile(`create secret generic (\S+) --from-file=pki/ca.crt --from-literal=(\w+)="\$\{app:\?\}"`)
	command := secret.FindStringSubmatch(manualPages(t)[recipes])
	if command == nil {
		t.Fatalf("%s lacks the command %s, want a Secret with the password of the guide's user", recipes, secret)
	}
	s.setKeys(command[1], map[string]string{"ca.crt": s.pkiFile("ca.crt"), command[2]: "app-password"})
	objects, err := decodeStrictly(strings.NewReplacer(".coordd.svc", "."+releaseNamespace+".svc", "/opt/report", "coordd, version").
		Replace(documentedBlock(t, recipes, "kind: CronJob")))
	testenv.Must(t, err)
	job := objects[0].(*batchv1.CronJob).Spec.JobTemplate.Spec
	log, err := s.runPod("nightly", job.Template)
	testenv.Must(t, err)
	requireContains(t, log, s.coordd("version"))
}
