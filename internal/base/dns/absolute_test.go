package dns

import "testing"

func TestAbsoluteCompletesOnlyFullKubernetesNames(t *testing.T) {
	t.Parallel()
	const pod = "nameserver 10.96.0.10\nsearch prod.svc.cluster.local svc.cluster.local cluster.local corp.test\n"
	for _, test := range []struct{ resolvConf, address, want string }{
		{pod, "coordd.prod.svc.cluster.local", "coordd.prod.svc.cluster.local."},
		{pod, "c-0.c.prod.svc.Cluster.Local:8410", "c-0.c.prod.svc.Cluster.Local.:8410"},
		{pod, "coordd.prod.svc.cluster.local.:4222", "coordd.prod.svc.cluster.local.:4222"},
		{pod, "coordd.prod.svc:4222", "coordd.prod.svc:4222"},
		{pod, "coordd.prod.svc.cluster", "coordd.prod.svc.cluster"},
		{pod, "n1.corp.test", "n1.corp.test"},
		{pod, "[::1]:8410", "[::1]:8410"},
		{"search prod.svc.k8s. svc.k8s. k8s.", "coordd.prod.svc.k8s", "coordd.prod.svc.k8s."},
		{"search svc.prod example.com", "n1.svc.prod", "n1.svc.prod"},
		{pod + "search example.com", "coordd.prod.svc.cluster.local", "coordd.prod.svc.cluster.local"},
		{"", "coordd.prod.svc.cluster.local", "coordd.prod.svc.cluster.local"},
	} {
		if got := absolute(test.address, serviceSuffix(test.resolvConf)); got != test.want {
			t.Errorf("absolute(%q) with %q returned %q, want %q", test.address, test.resolvConf, got, test.want)
		}
	}
}
