//go:build apiserver

package helmtest

import (
	"maps"
	"regexp"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

var kindField = regexp.MustCompile(`(?m)^\s*"?apiVersion"?:`)

// checkManualAdmission submits every manifest in the manual, and the objects of every documented
// set of values.
func (s *apiServer) checkManualAdmission() {
	manifests := 0
	for page, text := range manualPages(s.t) {
		hasValues := slices.Contains([]string{guide, backupGuide, "deploy/helm/coordd/README.md"}, page)
		unchecked := len(kindField.FindAllString(text, -1))
		for _, block := range codeBlock.FindAllStringSubmatch(text, -1) {
			language, code := block[1], block[2]
			switch {
			case kindField.MatchString(code):
				unchecked -= len(kindField.FindAllString(code, -1))
				manifests++
				s.admitManifest(page, code)
			case hasValues && language == "yaml":
				s.admitValues(page, code)
			}
		}
		if unchecked > 0 {
			s.t.Errorf("%s has %d manifests outside a fenced code block, want none", page, unchecked)
		}
	}
	if manifests == 0 {
		s.t.Error("the manual has no manifest, want at least the CronJob recipe")
	}
}

func (s *apiServer) admitManifest(page, text string) {
	objects, err := decodeStrictly(text)
	if err != nil {
		s.t.Fatalf("decode a manifest of %s: %v", page, err)
	}
	m := &manifest{Objects: objects}
	for _, object := range objectsOf[metav1.Object](m) {
		object.SetNamespace(releaseNamespace)
	}
	s.admit(page, m)
}

func (s *apiServer) admitValues(page, text string) {
	var values map[string]any
	noError(s.t, yaml.Unmarshal([]byte(text), &values))
	for _, set := range []string{"backup.toolbox=true", setRestore} {
		r := releaseWith(s.t, setSecure, set)
		maps.Copy(r.Values, values)
		s.admit(page+" with "+set, r.mustRender(s.t))
	}
}
