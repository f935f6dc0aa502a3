//go:build pods && linux

package helmtest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/nats-io/nats.go"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

const (
	siteName  = "coordd" // of the release, and therefore of the StatefulSet
	siteHost  = siteName + "." + releaseNamespace + ".svc.cluster.local"
	siteUsers = `users:
  - {user: operator, password: operator-password, admin: true}
  - {user: app, password: app-password, namespaces: [default]}
`
)

// site is a release of the chart in a simulated cluster. Its methods do what an operator does.
type site struct {
	*cluster
	values map[string]any
	notes  string
	pki    string // the directory of the CA that issues certificates
	roots  *x509.CertPool

	chart     string // the directory; default: chartDir
	revisions []revision
}

// newSite creates the Secrets for three pods, and installs nothing.
func newSite(t *testing.T) *site {
	s := &site{cluster: newCluster(t, releaseNamespace), roots: x509.NewCertPool()}
	s.values = map[string]any{
		"tls":  map[string]any{"existingSecret": "tls"},
		"auth": map[string]any{"existingSecret": "auth"},
	}
	s.setKeys("tls", map[string]string{"ca.crt": s.newCA()})
	s.issueCertificates(0, 1, 2)
	s.setKeys("auth", map[string]string{
		"users.yaml": siteUsers, "admin-password": "operator-password", "read-token": "0123456789abcdef0123\n",
	})
	return s
}

func podName(ordinal int) string   { return fmt.Sprint(siteName, "-", ordinal) }
func claimName(ordinal int) string { return "data-" + podName(ordinal) }
func podHost(ordinal int) string {
	return podName(ordinal) + "." + siteName + "-headless." + releaseNamespace + ".svc.cluster.local"
}

// coordd runs the binary outside any pod.
func (s *site) coordd(args ...string) string {
	s.t.Helper()
	out, err := exec.Command(os.Getenv(envBinary), args...).CombinedOutput()
	if err != nil {
		s.t.Fatalf("coordd %q: %v\n%s", args, err, out)
	}
	return string(out)
}

func (s *site) pkiFile(name string) string {
	b, err := os.ReadFile(filepath.Join(s.pki, name))
	testenv.Must(s.t, err)
	return string(b)
}

// newCA creates the CA for further certificates, and returns its certificate.
func (s *site) newCA() string {
	s.pki = s.t.TempDir()
	s.coordd("pki", "init", "--cluster", "coordd", "--dir", s.pki)
	s.roots.AppendCertsFromPEM([]byte(s.pkiFile("ca.crt")))
	return s.pkiFile("ca.crt")
}

func (s *site) issueCertificates(ordinals ...int) {
	keys := map[string]string{}
	for _, i := range ordinals {
		name := podName(i)
		s.coordd("pki", "issue", "--dir", s.pki, "--force", "--name", name, "--host", podHost(i)+","+siteHost)
		keys[name+".crt"], keys[name+".key"] = s.pkiFile(name+".crt"), s.pkiFile(name+".key")
	}
	s.setKeys("tls", keys)
}

// setKeys creates or patches a Secret.
func (s *site) setKeys(secret string, keys map[string]string) {
	data := withStrings(value(get[*corev1.Secret](s.cluster, secret)).Data, keys)
	s.apply(&corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: secret, Namespace: s.namespace}, Data: data})
}

// helm does what `helm upgrade --install --reuse-values` does. Each key replaces a top-level value.
func (s *site) helm(changes map[string]any) error {
	s.logf("helm upgrade --install %v", changes)
	r, err := s.prepare(changes)
	if err != nil {
		return err
	}
	if err := s.commit(r); err != nil || len(s.revisions) == 1 {
		return err
	}
	return s.runHooks(r.manifest, "post-upgrade")
}

// revision is an entry of the release's history.
type revision struct {
	*manifest
	values map[string]any
}

// prepare is the first half of helm: prepare renders the chart and runs the hooks.
func (s *site) prepare(changes map[string]any) (revision, error) {
	values := maps.Clone(s.values)
	maps.Copy(values, changes)
	upgrade := s.notes != ""
	live := list[runtime.Object](s.cluster)
	for _, p := range s.selectPods(nil) {
		live = append(live, p.object())
	}
	m, err := release{Name: siteName, Chart: s.chart, Values: values, Upgrade: upgrade, Live: live}.render()
	if err == nil && upgrade {
		err = s.runHooks(m, "pre-upgrade")
	}
	return revision{m, values}, err
}

// commit applies the objects of a revision, except its hooks.
func (s *site) commit(r revision) error {
	s.values = r.values
	s.notes = r.Notes
	s.revisions = append(s.revisions, r)
	return s.create(slices.DeleteFunc(objectsOf[metav1.Object](r.manifest), func(o metav1.Object) bool {
		events := o.GetAnnotations()["helm.sh/hook"]
		if strings.Contains(events, "install") || strings.Contains(events, "post-rollback") {
			s.t.Fatalf("hook events %q are not implemented", events)
		}
		return events != ""
	}))
}

// rollback does what `helm rollback` does. The first revision has the number 1.
func (s *site) rollback(number int) error {
	s.logf("helm rollback %d", number)
	r := s.revisions[number-1]
	if err := s.runHooks(r.manifest, "pre-rollback"); err != nil {
		return err
	}
	return s.commit(r)
}

// runHooks runs the hooks of an event, and then deletes them.
func (s *site) runHooks(m *manifest, event string) error {
	hooks := hooksOf(m, event)
	err := s.create(hooks)
	for _, o := range hooks {
		s.remove(o)
	}
	return err
}

// create applies the objects, and runs the Jobs among them to completion.
func (s *site) create(objects []metav1.Object) error {
	for _, o := range objects {
		s.apply(o)
	}
	for _, o := range objects {
		if job, ok := o.(*batchv1.Job); ok {
			p, err := s.runJob(job.Name, job.Spec)
			if err != nil {
				return err
			}
			s.logf("job %s succeeded:\n%s", job.Name, p.log())
		}
	}
	return nil
}

// deploy runs helm, and waits for the pods and the claims as --wait does.
func (s *site) deploy(changes map[string]any) {
	s.t.Helper()
	testenv.Must(s.t, s.helm(changes))
	s.awaitRollout()
	for _, claim := range objectsOf[*corev1.PersistentVolumeClaim](s.revisions[len(s.revisions)-1].manifest) {
		if phase := get[*corev1.PersistentVolumeClaim](s.cluster, claim.Name).Status.Phase; phase != corev1.ClaimBound && s.chart == "" {
			s.t.Fatalf("the claim %s is %s after the rollout, want Bound, or helm --wait times out", claim.Name, phase)
		}
	}
}

// rejects requires that the chart rejects the values with that message.
func (s *site) rejects(changes map[string]any, message string) {
	s.t.Helper()
	if err := s.helm(changes); err == nil || !strings.Contains(err.Error(), message) {
		s.t.Fatalf("helm with %v returned %v, want an error with %q", changes, err, message)
	}
}

func (s *site) await(what string, check func() error) {
	s.t.Helper()
	testenv.Must(s.t, testenv.Poll(what, check))
	s.logf("done waiting for %s", what)
}

func (s *site) awaitRollout() {
	s.t.Helper()
	testenv.Must(s.t, testenv.PollFor(2*testenv.Timeout, "the rollout", func() error { return s.rolledOut(siteName) }))
	s.logf("done waiting for the rollout")
}

// awaitLog waits until the current pod of an ordinal has logged the text.
func (s *site) awaitLog(ordinal int, text string) {
	s.t.Helper()
	s.await(fmt.Sprintf("%q in the log of %s", text, podName(ordinal)), func() error {
		if p := s.pod(podName(ordinal)); p == nil || !strings.Contains(p.log(), text) {
			return errors.New("not logged")
		}
		return nil
	})
}

// members returns the pods of the StatefulSet, by ordinal.
func (s *site) members() (pods []*pod) {
	for i := 0; s.pod(podName(i)) != nil; i++ {
		pods = append(pods, s.pod(podName(i)))
	}
	return pods
}

// requireUndisturbed fails if one of the pods was replaced or its container restarted.
func (s *site) requireUndisturbed(pods []*pod) {
	s.t.Helper()
	for _, p := range pods {
		if p.ctx.Err() != nil || p.restarts.Load() != 0 {
			s.t.Fatalf("%s was restarted", p.Name)
		}
	}
}

// stop ends the pods with (*pod).kill or deletePod, and waits until they are gone.
func (s *site) stop(how func(*pod), pods ...*pod) {
	for _, p := range pods {
		how(p)
	}
	for _, p := range pods {
		<-p.done
	}
}

func deletePod(p *pod) { p.delete() }

// kubectlExec returns the output of a coordd command in a pod. It retries a failed command.
func (s *site) kubectlExec(ordinal int, args ...string) (out string) {
	s.t.Helper()
	s.await(fmt.Sprint("coordd ", args), func() (err error) {
		out, err = s.pod(podName(ordinal)).exec(append([]string{"coordd"}, args...)...)
		return err
	})
	return out
}

// connect connects to one server, or to the Service, from outside the pods.
func (s *site) connect(host, user, password string) (*client.Client, error) {
	options := []nats.Option{nats.SetCustomDialer(s.cluster), nats.SkipHostLookup()}
	if s.values["insecure"] != true {
		options = append(options, nats.UserInfo(user, password), nats.Secure(&tls.Config{RootCAs: s.roots.Clone()}))
	}
	return client.Connect(s.t.Context(), "nats://"+host+":4222", client.WithNATSOptions(options...))
}

// awaitVoters waits until the members are exactly the first n pods, all voters.
func (s *site) awaitVoters(n int) {
	s.t.Helper()
	c, err := s.connect(siteHost, "operator", "operator-password")
	testenv.Must(s.t, err)
	defer c.Close()
	s.await(fmt.Sprint(n, " voters"), func() error {
		reply, err := c.Operator().Members(s.t.Context())
		var got, want []string
		for _, m := range reply.GetMembers() {
			got = append(got, fmt.Sprint(m.GetName(), " ", m.GetRole()))
		}
		for i := range n {
			want = append(want, podName(i)+" voter")
		}
		if slices.Sort(got); err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("the members are %q", got)
		}
		return err
	})
}

// holder is a client of the Service that holds one lock, with the default TTL. The client ends
// with the test's process: Close would wait for the pods, which are gone by then.
type holder struct {
	*site
	client *client.Client
	lock   *client.Lock
}

func (s *site) holdLock(name string) *holder {
	s.t.Helper()
	c, err := s.connect(siteHost, "app", "app-password")
	testenv.Must(s.t, err)
	ctx, cancel := context.WithTimeout(s.t.Context(), testenv.Timeout)
	defer cancel()
	lock, err := c.Lock(ctx, name)
	testenv.Must(s.t, err)
	return &holder{s, c, lock}
}

// requireHeld fails unless the client has never lost the lock, the cluster lists the original
// fencing token as its only holder, and the cluster commits writes.
func (h *holder) requireHeld() {
	h.t.Helper()
	var info client.LockInfo
	h.await("a write and a read", func() error {
		if h.lock.Context().Err() != nil {
			h.t.Fatalf("the client lost its lock: %v", context.Cause(h.lock.Context()))
		}
		err := h.client.Do(h.t.Context(), "other", func(context.Context, *client.Lock) error { return nil }, client.Wait(time.Second))
		if err == nil {
			info, err = h.client.LockInfo(h.t.Context(), h.lock.Name())
		}
		return err
	})
	if len(info.Holders) != 1 || info.Holders[0].Fence != h.lock.Fence() {
		h.t.Fatalf("the holders are %+v, want one with fencing token %d", info.Holders, h.lock.Fence())
	}
	testenv.Must(h.t, h.lock.Valid())
}

func (s *site) statefulSet() *appsv1.StatefulSet {
	return get[*appsv1.StatefulSet](s.cluster, siteName).DeepCopy()
}
