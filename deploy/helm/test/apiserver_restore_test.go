//go:build apiserver

package helmtest

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// checkRestore runs the restore procedure of the manual on an installed release.
func (s *apiServer) checkRestore() {
	t, claims := s.t, s.typed.CoreV1().PersistentVolumeClaims(releaseNamespace)
	s.deploy("StatefulSet coordd exists", setRestore)
	s.helm("", "uninstall", "coordd")
	s.deploy("of the old cluster exists", setRestore)
	old, err := claims.List(t.Context(), metav1.ListOptions{LabelSelector: "app.kubernetes.io/instance=coordd,app.kubernetes.io/component=server"})
	noError(t, err)
	for _, claim := range old.Items {
		claim.Finalizers = nil // no controller removes them
		_, err := claims.Update(t.Context(), &claim, metav1.UpdateOptions{})
		noError(t, err)
		if claim.DeletionTimestamp == nil {
			noError(t, claims.Delete(t.Context(), claim.Name, metav1.DeleteOptions{}))
		}
	}
	expectKept := func(name string) {
		if claim, err := claims.Get(t.Context(), name, metav1.GetOptions{}); err != nil || claim.DeletionTimestamp != nil {
			t.Errorf("the claim %s was deleted: %v", name, err)
		}
	}
	expectKept("coordd-backup")
	s.deploy("", setRestore)
	s.deploy("keep bootstrap.joinOnly=true", "replicas=3")
	s.deploy("", "bootstrap.joinOnly=true")
	s.expectReplicas(3)
	expectKept("data-coordd-0")
}
