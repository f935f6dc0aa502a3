//go:build apiserver

package helmtest

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/yaml"

	"github.com/coordd/coordd/internal/test/testenv"
)

var (
	apiserverPath = flag.String("apiserver", "", "the kube-apiserver binary")
	etcdPath      = flag.String("etcd", "etcd", "the etcd binary")
)

// apiServer is a kube-apiserver on loopback, without controllers or nodes.
type apiServer struct {
	t          *testing.T
	kubeconfig string
	typed      *kubernetes.Clientset
	dynamic    *dynamic.DynamicClient
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// retryUntilNil polls until attempt succeeds.
func retryUntilNil(t *testing.T, attempt func() error) {
	t.Helper()
	var last error
	if wait.PollUntilContextTimeout(t.Context(), 100*time.Millisecond, 3*time.Minute, true, func(context.Context) (bool, error) {
		last = attempt()
		return last == nil, nil
	}) != nil {
		t.Fatalf("timed out: %v", last)
	}
}

func startControlPlaneProcess(t *testing.T, path string, args ...string) {
	var log strings.Builder
	cmd := exec.Command(path, args...)
	cmd.Stdout, cmd.Stderr, cmd.Env = &log, &log, []string{}
	noError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if text := log.String(); t.Failed() {
			t.Logf("%s:\n%s", path, text[max(0, len(text)-2000):])
		}
	})
}

func startAPIServer(t *testing.T) *apiServer {
	dir, token := t.TempDir(), rand.Text()
	write := func(name, text string) string {
		noError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		return filepath.Join(dir, name)
	}
	addrs := testenv.Addresses(t, 3)
	clientURL := "http://" + addrs[0]
	peerURL := "http://" + addrs[1]
	secure := netip.MustParseAddrPort(addrs[2])
	startControlPlaneProcess(t, *etcdPath, "--data-dir="+dir+"/etcd", "--listen-client-urls="+clientURL, "--advertise-client-urls="+clientURL,
		"--listen-peer-urls="+peerURL, "--initial-advertise-peer-urls="+peerURL, "--initial-cluster=default="+peerURL)

	key, err := rsa.GenerateKey(rand.Reader, 2048)
	noError(t, err)
	keyFile := write("sa.key", string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})))
	startControlPlaneProcess(t, *apiserverPath, "--etcd-servers="+clientURL, "--cert-dir="+dir,
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", fmt.Sprint("--secure-port=", secure.Port()),
		"--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24", "--disable-admission-plugins=ServiceAccount,Priority",
		"--authorization-mode=RBAC", "--token-auth-file="+write("tokens.csv", token+",test,test,system:masters\n"),
		"--service-account-issuer=https://"+secure.String(), "--service-account-key-file="+keyFile, "--service-account-signing-key-file="+keyFile)

	s := &apiServer{t: t, kubeconfig: write("kubeconfig", fmt.Sprintf(`
current-context: test
contexts: [{name: test, context: {cluster: test, user: test}}]
clusters: [{name: test, cluster: {server: "https://%s", certificate-authority: apiserver.crt}}]
users: [{name: test, user: {token: %s}}]`, secure, token))}
	retryUntilNil(t, func() error {
		config, err := clientcmd.BuildConfigFromFlags("", s.kubeconfig) // fails until the certificate exists
		if err != nil {
			return err
		}
		config.QPS, config.WarningHandler = -1, s
		if s.typed, err = kubernetes.NewForConfig(config); err != nil {
			return err
		}
		s.dynamic = dynamic.NewForConfigOrDie(config)
		return s.typed.Discovery().RESTClient().Get().AbsPath("/readyz").Do(t.Context()).Error()
	})
	noError(t, s.create(&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{
		Name: releaseNamespace, Labels: map[string]string{
			"pod-security.kubernetes.io/enforce": "restricted",
			"pod-security.kubernetes.io/warn":    "restricted", // also covers the pod templates of every kind
		},
	}}))
	return s
}

// HandleWarningHeader fails the test on a warning, such as that for a deprecated field.
func (s *apiServer) HandleWarningHeader(_ int, _, text string) {
	s.t.Errorf("the API server warns: %s", text)
}

func (s *apiServer) create(object runtime.Object, dryRun ...string) error {
	kinds, _, err := apiTypes.ObjectKinds(object)
	noError(s.t, err)
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(object)
	noError(s.t, err)
	u := &unstructured.Unstructured{Object: fields}
	u.SetGroupVersionKind(kinds[0])
	resource, _ := meta.UnsafeGuessKindToResource(kinds[0])
	_, err = s.dynamic.Resource(resource).Namespace(u.GetNamespace()).Create(s.t.Context(), u, metav1.CreateOptions{DryRun: dryRun, FieldValidation: "Strict"})
	return err
}

// installCRDs installs definitions from a Go module.
func (s *apiServer) installCRDs(module string, files ...string) {
	out, err := exec.Command("go", "mod", "download", "-json", module).Output()
	noError(s.t, err)
	var downloaded struct{ Dir string }
	noError(s.t, json.Unmarshal(out, &downloaded))
	for _, file := range files {
		text, err := os.ReadFile(filepath.Join(downloaded.Dir, file))
		noError(s.t, err)
		crd := &unstructured.Unstructured{}
		noError(s.t, yaml.Unmarshal(text, crd))
		noError(s.t, s.create(crd))
		plural, group, _ := strings.Cut(crd.GetName(), ".")
		retryUntilNil(s.t, func() error {
			return s.typed.Discovery().RESTClient().Get().AbsPath("/apis", group, "v1", plural).Do(s.t.Context()).Error()
		})
	}
}

// helm runs a command, and requires a failure with the text want, or success if want is empty.
func (s *apiServer) helm(want string, args ...string) (output string) {
	s.t.Helper()
	out, err := runHelm(s.t, append(args, "--kubeconfig", s.kubeconfig, "--namespace", releaseNamespace)...)
	if (err != nil) != (want != "") || !strings.Contains(out, want) {
		s.t.Fatalf("helm %s: got %v, want %q:\n%s", args, err, want, out)
	}
	return out
}

func (s *apiServer) deploy(want, set string) {
	s.t.Helper()
	s.helm(want, "upgrade", "--install", "coordd", chartDir, "--set", setSecure+","+setOptional+","+set)
}

func (s *apiServer) expectReplicas(want int32) {
	s.t.Helper()
	set, err := s.typed.AppsV1().StatefulSets(releaseNamespace).Get(s.t.Context(), "coordd", metav1.GetOptions{})
	if err != nil || *set.Spec.Replicas != want {
		s.t.Errorf("got %v, %v; want %d replicas", set.Spec.Replicas, err, want)
	}
}

// finishHook acts as the Job controller while run executes. The scale-down Job must appear while
// the StatefulSet still has five replicas, and receives the outcome. A quorum check succeeds.
func (s *apiServer) finishHook(outcome batchv1.JobConditionType, run func()) {
	s.finishJobs("coordd-scale-down", outcome, run)
}

// finishJobs gives the named hook Job the outcome, and lets an earlier quorum check succeed.
func (s *apiServer) finishJobs(name string, outcome batchv1.JobConditionType, run func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	done := make(chan struct{})
	defer func() { cancel(); <-done }()
	go func() {
		defer close(done)
		err := wait.PollUntilContextCancel(ctx, 50*time.Millisecond, true, func(context.Context) (bool, error) {
			for _, check := range []string{"coordd-quorum-check", "coordd-quorum-check-3"} {
				if check == name {
					break
				}
				if _, err := s.finishNewJob(check, batchv1.JobComplete); err != nil {
					return false, err
				}
			}
			return s.finishNewJob(name, outcome)
		})
		if err != nil {
			s.t.Errorf("failed to finish the hook Job %s: %v", name, err)
		}
	}()
	run()
}

// finishNewJob gives a Job the outcome if the Job exists and has not started.
func (s *apiServer) finishNewJob(name string, outcome batchv1.JobConditionType) (found bool, err error) {
	jobs := s.typed.BatchV1().Jobs(releaseNamespace)
	job, err := jobs.Get(s.t.Context(), name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil || job.Status.StartTime != nil {
		return false, err
	}
	s.expectReplicas(5)
	setOutcome(job, outcome)
	_, err = jobs.UpdateStatus(s.t.Context(), job, metav1.UpdateOptions{})
	return true, err
}

func setOutcome(job *batchv1.Job, outcome batchv1.JobConditionType) {
	job.Status.StartTime = new(metav1.Now())
	interim := batchv1.JobFailureTarget
	if outcome == batchv1.JobComplete {
		job.Status.CompletionTime = job.Status.StartTime
		interim = batchv1.JobSuccessCriteriaMet
	}
	job.Status.Conditions = []batchv1.JobCondition{{Type: interim, Status: "True"}, {Type: outcome, Status: "True"}}
}

func startAPIServerWithCRDs(t *testing.T) *apiServer {
	s := startAPIServer(t)
	s.installCRDs("github.com/cert-manager/cert-manager", "deploy/crds/cert-manager.io_certificates.yaml")
	s.installCRDs("github.com/prometheus-operator/prometheus-operator@v0.92.0",
		"example/prometheus-operator-crd/monitoring.coreos.com_servicemonitors.yaml",
		"example/prometheus-operator-crd/monitoring.coreos.com_prometheusrules.yaml")
	return s
}

func TestAPIServer(t *testing.T) {
	s := startAPIServerWithCRDs(t)
	s.checkAdmission()
	s.checkManualAdmission()
	s.checkLifecycle()
	s.checkRestore()
}

// admitPod submits a pod from the template as a dry run. Pod Security rejects only pods.
func (s *apiServer) admitPod(template corev1.PodTemplateSpec) error {
	p := &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
	p.Name, p.Namespace = "p", releaseNamespace
	if p.Labels["app.kubernetes.io/component"] == "server" {
		p.Spec.Volumes = append(p.Spec.Volumes, dataVolume("data"))
	}
	return s.create(p, metav1.DryRunAll)
}

func dataVolume(claim string) corev1.Volume {
	return corev1.Volume{Name: "data", VolumeSource: corev1.VolumeSource{
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim},
	}}
}

// admit submits every object, and a pod from every template, as a dry run.
func (s *apiServer) admit(source string, m *manifest) {
	s.t.Helper()
	for _, object := range m.Objects {
		if err := s.create(object, metav1.DryRunAll); err != nil {
			s.t.Fatalf("%s: %v", source, err)
		}
	}
	for name, template := range podTemplates(m) {
		if err := s.admitPod(template); err != nil {
			s.t.Fatalf("%s: %s: %v", source, name, err)
		}
	}
}

func (s *apiServer) checkAdmission() {
	for _, set := range combinations() {
		s.admit("--set "+set, releaseWith(s.t, set).mustRender(s.t))
	}
	unrestricted := releaseWith(s.t, setSecure, "securityContext.allowPrivilegeEscalation=true").mustRender(s.t)
	if err := s.admitPod(podTemplates(unrestricted)["coordd"]); !apierrors.IsForbidden(err) {
		s.t.Fatalf("got %v for an unrestricted pod; Pod Security is not enforced", err)
	}
}

func (s *apiServer) checkLifecycle() {
	t, claims := s.t, s.typed.CoreV1().PersistentVolumeClaims(releaseNamespace)
	s.deploy("replicas must be odd", "replicas=4")
	s.deploy(`Secret "coordd-tls" (tls.existingSecret) does not exist`, "replicas=3")
	tls, auth := placeholderSecrets(5)
	auth.Data["read-token"] = []byte("x")
	noError(t, s.create(tls))
	noError(t, s.create(auth))
	s.deploy("", "replicas=3") // revision 1
	s.deploy("lacks the keys coordd-5.crt", "replicas=7")
	s.deploy("", "replicas=5,image.tag=next")
	s.expectReplicas(5)
	set, err := s.typed.AppsV1().StatefulSets(releaseNamespace).Get(t.Context(), "coordd", metav1.GetOptions{})
	noError(t, err)
	for i := range 5 {
		noError(t, s.create(dataClaim(set, i)))
	}
	s.deploy("bootstrap.size cannot change from 3 to 5", "replicas=5,bootstrap.size=5")
	s.deploy("spec.selector", "replicas=5,bootstrap.size=5,preflight=false,scaleDown.enabled=false")

	s.finishHook(batchv1.JobFailed, func() { s.deploy("pre-upgrade hooks failed", "replicas=3") })
	s.expectReplicas(5)
	s.finishHook(batchv1.JobComplete, func() { s.deploy("", "replicas=3") })
	s.expectReplicas(3)
	s.deploy("delete pvc data-coordd-3 data-coordd-4", "replicas=5")
	for _, name := range []string{"data-coordd-3", "data-coordd-4"} {
		noError(t, claims.Delete(t.Context(), name, metav1.DeleteOptions{}))
	}
	s.deploy("", "replicas=5")
	s.finishHook(batchv1.JobComplete, func() { s.helm("", "rollback", "coordd", "1") })
	s.expectReplicas(3)
}
