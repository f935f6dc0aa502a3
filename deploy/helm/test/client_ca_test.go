package helmtest

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

const (
	setClientCASecret    = "tls.clientCA.existingSecret=workloads"
	setClientCAConfigMap = "tls.clientCA.existingConfigMap=bundle,tls.clientCA.key=bundle.crt"
)

func TestClientCAAddsOnlyOneFileToMembers(t *testing.T) {
	t.Parallel()
	mode := new(int32(0o440))
	sources := map[string]corev1.VolumeSource{
		setClientCASecret: {Secret: &corev1.SecretVolumeSource{
			SecretName: "workloads", DefaultMode: mode, Items: []corev1.KeyToPath{{Key: "ca.crt", Path: "ca.crt"}},
		}},
		setClientCAConfigMap: {ConfigMap: &corev1.ConfigMapVolumeSource{
			LocalObjectReference: corev1.LocalObjectReference{Name: "bundle"},
			DefaultMode:          mode,
			Items:                []corev1.KeyToPath{{Key: "bundle.crt", Path: "ca.crt"}},
		}},
	}
	for _, tls := range []string{setSecretTLS, setCertManager} {
		for set, source := range sources {
			// The value is absent if an upgrade reuses the values of an older chart.
			want := podTemplates(releaseWith(t, tls, setUsers, setOptional, "tls.clientCA=null").mustRender(t))
			member := want["coordd"]
			member.Spec.Volumes = append(member.Spec.Volumes, corev1.Volume{Name: "client-ca", VolumeSource: source})
			container := &member.Spec.Containers[0]
			container.VolumeMounts = append(container.VolumeMounts,
				corev1.VolumeMount{Name: "client-ca", MountPath: "/etc/coordd/client-ca", ReadOnly: true})
			users := slices.Index(container.Args, "--nats-users=/etc/coordd/auth/users.yaml")
			container.Args = slices.Insert(container.Args, users+1, "--client-tls-ca=/etc/coordd/client-ca/ca.crt")
			want["coordd"] = member

			got := podTemplates(releaseWith(t, tls, setUsers, setOptional, set).mustRender(t))
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("pods with --set %s,%s (-want +got):\n%s", tls, set, diff)
			}
		}
	}
}

func TestClientCARejectsInvalidValues(t *testing.T) {
	t.Parallel()
	expectFailure(t, releaseWith(t, setSecure, setClientCASecret, setClientCAConfigMap), "both set")
	expectFailure(t, releaseWith(t, "insecure=true", setUsers, setClientCASecret), "requires TLS and users")
	expectFailure(t, releaseWith(t, "insecure=true", setSecretTLS, setClientCASecret), "requires TLS and users")
	expectFailure(t, releaseWith(t, setSecure, "config.client-tls-ca=/ca.crt"), "set tls.clientCA")
	expectFailure(t, releaseWith(t, setSecure, "tls.clientCA.key=a/b"), "/tls/clientCA/key")
}

func TestClientCAPreflight(t *testing.T) {
	t.Parallel()
	const workload = `users: [{user: billing, certificate: ["spiffe://example.org/billing"]}]`
	bundle := &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: "bundle", Namespace: releaseNamespace},
		Data:       map[string]string{"bundle.crt": "x"},
	}
	for _, c := range []struct{ name, set, users, failure string }{
		{"Secret", setClientCASecret, workload, ""},
		{"ConfigMap", setClientCAConfigMap, workload, ""},
		{"member CA", "", `users: [{user: a, certificate: ["coordd://coordd/client/a"]}]`, ""},
		{"malformed users", "", `users: [a, null, {user: b}]`, ""},
		{"no client CA", "", workload, "cannot start without a client CA"},
		{"no object", "tls.clientCA.existingConfigMap=workloads", workload, "does not exist"},
		{"no key", "tls.clientCA.existingConfigMap=bundle", workload, "lacks the key ca.crt"},
		{"admin", setClientCASecret + ",auth.adminUser=billing", workload, "give that user a password"},
	} {
		t.Run(c.name, func(t *testing.T) {
			tls, auth := placeholderSecrets(3)
			auth.Data["users.yaml"] = []byte(c.users)
			r := releaseWith(t, setSecure, c.set)
			r.Live = []runtime.Object{tls, auth, bundle, secretWithKeys("workloads", "ca.crt")}
			if c.failure == "" {
				r.mustRender(t)
				return
			}
			expectFailure(t, r, c.failure)
		})
	}
}
