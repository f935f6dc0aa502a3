package helmtest

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	certmanagerv1 "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	"github.com/google/go-cmp/cmp"
	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"helm.sh/helm/v4/pkg/strvals"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/yaml"
)

// Groups of values, in the syntax of --set.
const (
	setSecretTLS   = "tls.existingSecret=coordd-tls"
	setCertManager = "tls.certManager.issuerRef.name=ca"
	setUsers       = "auth.existingSecret=coordd-auth"
	setSecure      = setSecretTLS + "," + setUsers
	setOptional    = "serviceMonitor.enabled=true,prometheusRule.enabled=true,backup.enabled=true"
	setRestore     = "restore.file=a.snap,bootstrap.joinOnly=true"
	setTuning      = "podAntiAffinity=preferred,nodeSelector.disk=ssd,tolerations[0].operator=Exists,priorityClassName=high," +
		"imagePullSecrets[0].name=pull,image.tag=v1,podLabels.team=a,podAnnotations.a=b,service.annotations.a=b," +
		"extraEnv[0].name=GOMEMLIMIT,extraEnv[0].value=1GiB,persistence.storageClass=fast,backup.storageClass=slow," +
		"serviceMonitor.labels.release=p,prometheusRule.labels.release=p,tls.certManager.dnsNames={*.example.com}," +
		"tls.certManager.caSecret=bundle,config.compaction-entries=2000000,config.pprof=true,cluster=no," +
		"topologySpreadConstraints[0].maxSkew=1,topologySpreadConstraints[0].topologyKey=rack," +
		"topologySpreadConstraints[0].whenUnsatisfiable=DoNotSchedule," +
		"nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[0].key=a," +
		"nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[0].operator=Exists"
)

// releaseWith returns a release with the given --set arguments.
func releaseWith(t *testing.T, sets ...string) release {
	t.Helper()
	values := map[string]any{}
	for _, set := range sets {
		if err := strvals.ParseInto(set, values); err != nil {
			t.Fatal(err)
		}
	}
	return release{Values: values}
}

// combinations returns --set arguments that combine each security mode, size and optional feature.
func combinations() (all []string) {
	for _, security := range []string{setSecure, setCertManager + "," + setUsers, "insecure=true", "insecure=true," + setUsers, "insecure=true," + setSecretTLS} {
		for _, size := range []string{"replicas=3", "replicas=1,bootstrap.size=1", "replicas=9,bootstrap.size=5", setRestore} {
			for _, features := range []string{
				setOptional, setOptional + "," + setTuning, "backup.enabled=true,backup.existingClaim=mine,auth.readToken=true",
				"podAntiAffinity=none,scaleDown.enabled=false,podDisruptionBudget.enabled=false,config=null",
			} {
				all = append(all, security+","+size+","+features)
			}
		}
	}
	return all
}

// podTemplates returns every pod template by the name of its owner.
func podTemplates(m *manifest) map[string]corev1.PodTemplateSpec {
	templates := map[string]corev1.PodTemplateSpec{}
	for _, object := range m.Objects {
		switch o := object.(type) {
		case *appsv1.StatefulSet:
			templates[o.Name] = o.Spec.Template
		case *batchv1.Job:
			templates[o.Name] = o.Spec.Template
		case *batchv1.CronJob:
			templates[o.Name] = o.Spec.JobTemplate.Spec.Template
		}
	}
	return templates
}

// allPodTemplates is podTemplates with the pods that have no owner.
func allPodTemplates(m *manifest) map[string]corev1.PodTemplateSpec {
	templates := podTemplates(m)
	for _, p := range objectsOf[*corev1.Pod](m) {
		templates[p.Name] = corev1.PodTemplateSpec{ObjectMeta: p.ObjectMeta, Spec: p.Spec}
	}
	return templates
}

var helmPath = sync.OnceValues(func() ([]byte, error) { return exec.Command("go", "tool", "-n", "helm").Output() })

// runHelm runs the Helm CLI without the user's configuration. Only args can select a cluster.
func runHelm(t *testing.T, args ...string) (string, error) {
	t.Helper()
	path, err := helmPath()
	if err != nil {
		t.Fatalf("failed to build helm: %v", err)
	}
	cmd := exec.CommandContext(t.Context(), string(bytes.TrimSpace(path)), args...)
	cmd.Env = []string{"HOME=" + t.TempDir()}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestChartPassesHelmLint(t *testing.T) {
	t.Parallel()
	for _, set := range []string{"insecure=true", setSecure, setSecure + "," + setRestore, setCertManager + "," + setUsers + "," + setOptional + "," + setTuning} {
		if out, err := runHelm(t, "lint", "--strict", chartDir, "--set", set); err != nil {
			t.Errorf("helm lint --set %s: %v\n%s", set, err, out)
		}
		out, err := runHelm(t, "template", "coordd", chartDir, "--namespace", releaseNamespace, "--set", set)
		if err != nil {
			t.Fatalf("helm template --set %s: %v\n%s", set, err, out)
		}
		// The CLI passes integers where a values file has floats.
		objects, err := decodeStrictly(out)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(podTemplates(releaseWith(t, set).mustRender(t)), podTemplates(&manifest{Objects: objects})); diff != "" {
			t.Errorf("the pods differ between a values file and --set %s:\n%s", set, diff)
		}
	}
}

func TestHelmTestIsOnlyAHook(t *testing.T) {
	t.Parallel()
	for flag, want := range map[string]bool{"--no-hooks=false": true, "--no-hooks": false, "--skip-tests": false} {
		out, err := runHelm(t, "template", "coordd", chartDir, "--set", setSecure+","+setOptional, flag)
		if got := strings.Contains(out, "test"); err != nil || got != want {
			t.Errorf("helm template %s returned %v and rendered the test: %t, want %t", flag, err, got, want)
		}
	}
}

func TestDecoderRejectsUnknownFields(t *testing.T) {
	t.Parallel()
	_, err := releaseWith(t, setSecure, "securityContext.readOnlyRoot=true").render()
	if err == nil || !strings.Contains(err.Error(), "unknown field") {
		t.Errorf("got %v, want an unknown field", err)
	}
}

func TestEveryCombinationIsConsistent(t *testing.T) {
	t.Parallel()
	for _, set := range combinations() {
		m, err := releaseWith(t, set).render()
		if err != nil {
			t.Fatalf("--set %s: %v", set, err)
		}
		for name, template := range allPodTemplates(m) {
			for _, problem := range podProblems(m, name == "coordd", template) {
				t.Errorf("--set %s: %s: %s", set, name, problem)
			}
		}
	}
}

func podProblems(m *manifest, member bool, template corev1.PodTemplateSpec) (problems []string) {
	require := func(ok bool, problem string) {
		if !ok {
			problems = append(problems, problem)
		}
	}
	spec, container := template.Spec, template.Spec.Containers[0]
	require(*spec.SecurityContext.RunAsNonRoot && *container.SecurityContext.ReadOnlyRootFilesystem && !*spec.AutomountServiceAccountToken, "not restricted")
	selectors := []map[string]string{}
	for _, service := range objectsOf[*corev1.Service](m) {
		selectors = append(selectors, service.Spec.Selector)
	}
	for _, budget := range objectsOf[*policyv1.PodDisruptionBudget](m) {
		selectors = append(selectors, budget.Spec.Selector.MatchLabels)
	}
	for _, selector := range selectors {
		require(labels.SelectorFromSet(selector).Matches(labels.Set(template.Labels)) == member, "a selector must match exactly the members")
	}
	for _, constraint := range spec.TopologySpreadConstraints {
		require(constraint.LabelSelector != nil, "a spread constraint counts no pod")
	}
	for _, mount := range container.VolumeMounts {
		defined := slices.ContainsFunc(spec.Volumes, func(v corev1.Volume) bool { return v.Name == mount.Name })
		require(defined || member && mount.Name == "data", "no volume "+mount.Name)
	}
	for _, v := range spec.Volumes {
		if v.Projected != nil && !member {
			for _, source := range v.Projected.Sources {
				require(len(source.Secret.Items) == 1 && source.Secret.Items[0].Key == "ca.crt", "a Job can read private keys")
			}
		}
		if v.Secret != nil {
			require(*v.Secret.DefaultMode == 0o440, "wrong mode of "+v.Name)
			require(member || reflect.DeepEqual(v.Secret.Items, []corev1.KeyToPath{{Key: "ca.crt", Path: "ca.crt"}}), "a Job can read private keys")
		}
	}
	for _, arg := range container.Args {
		require(!strings.Contains(arg, "e+0") && !strings.Contains(arg, "%!"), "badly formatted argument "+arg)
	}
	return problems
}

func TestScalingKeepsPodTemplate(t *testing.T) {
	t.Parallel()
	for _, set := range []string{setSecure, setCertManager + "," + setUsers, setSecure + ",bootstrap.joinOnly=true"} {
		three := objectNamed[*appsv1.StatefulSet](t, releaseWith(t, set).mustRender(t), "coordd")
		nine := objectNamed[*appsv1.StatefulSet](t, releaseWith(t, set, "replicas=9").mustRender(t), "coordd")
		*three.Spec.Replicas = 9
		if diff := cmp.Diff(three.Spec, nine.Spec); diff != "" {
			t.Errorf("--set %s: scaling changes more than the replica count:\n%s", set, diff)
		}
	}
}

func TestCertificatesNameEachMember(t *testing.T) {
	t.Parallel()
	m := releaseWith(t, setCertManager, setUsers, "replicas=9,cluster=prod").mustRender(t)
	mounted := map[string]string{}
	for _, source := range podTemplates(m)["coordd"].Spec.Volumes[0].Projected.Sources {
		for _, item := range source.Secret.Items {
			mounted[item.Path] = source.Secret.Name + "/" + item.Key
		}
	}
	for i := range 9 {
		name := fmt.Sprint("coordd-", i)
		spec := objectNamed[*certmanagerv1.Certificate](t, m, name).Spec
		if !slices.Equal(spec.URIs, []string{"coordd://prod/" + name}) {
			t.Errorf("%s has the URI names %q", name, spec.URIs)
		}
		for _, host := range []string{name + ".coordd-headless.locks.svc.cluster.local", "coordd.locks.svc.cluster.local"} {
			if !slices.Contains(spec.DNSNames, host) {
				t.Errorf("%s lacks the DNS name %s", name, host)
			}
		}
		if !slices.Contains(spec.Usages, certmanagerv1.UsageServerAuth) || !slices.Contains(spec.Usages, certmanagerv1.UsageClientAuth) {
			t.Errorf("%s has the usages %q", name, spec.Usages)
		}
		if mounted[name+".crt"] != spec.SecretName+"/tls.crt" || mounted[name+".key"] != spec.SecretName+"/tls.key" {
			t.Errorf("%s is not mounted: %v", spec.SecretName, mounted)
		}
	}
}

func TestAlertRulesEqualThoseOfCompose(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../compose/prometheus/alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	var want monitoringv1.PrometheusRuleSpec
	if err := yaml.UnmarshalStrict(text, &want); err != nil {
		t.Fatal(err)
	}
	got := objectNamed[*monitoringv1.PrometheusRule](t, releaseWith(t, setSecure, setOptional).mustRender(t), "coordd")
	if diff := cmp.Diff(want, got.Spec); diff != "" {
		t.Errorf("the chart's rules differ; run `make generate`:\n%s", diff)
	}
}

func TestServiceMonitorScrapesUnreadyPodsOnce(t *testing.T) {
	t.Parallel()
	m := releaseWith(t, setSecure, setOptional).mustRender(t)
	monitor := objectNamed[*monitoringv1.ServiceMonitor](t, m, "coordd").Spec
	for _, service := range objectsOf[*corev1.Service](m) {
		if selected := labels.SelectorFromSet(monitor.Selector.MatchLabels).Matches(labels.Set(service.Labels)); selected != service.Spec.PublishNotReadyAddresses {
			t.Errorf("Service %s: selected is %v", service.Name, selected)
		}
	}
	token := monitor.Endpoints[0].Authorization.Credentials
	if !slices.Contains(podTemplates(m)["coordd"].Spec.Containers[0].Args, "--console-token-file=/etc/coordd/auth/"+token.Key) {
		t.Errorf("the members do not accept the token %s", token.Key)
	}
	if job := *monitor.Endpoints[0].RelabelConfigs[0].Replacement; job != "coordd/locks/coordd" {
		t.Errorf("got job %q", job)
	}
}

func TestLongestReleaseNameFitsLimits(t *testing.T) {
	t.Parallel()
	r := releaseWith(t, setCertManager, setUsers, setOptional)
	r.Name = strings.Repeat("a", 53)
	for _, object := range objectsOf[metav1.Object](r.mustRender(t)) {
		limit := 63
		switch object.(type) {
		case *batchv1.CronJob, *appsv1.StatefulSet: // their controllers append 11 characters
			limit = 52
		}
		if len(object.GetName()) > limit {
			t.Errorf("%T %s exceeds %d characters", object, object.GetName(), limit)
		}
	}
}
