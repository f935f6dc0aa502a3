// Package helmtest tests the chart in ../coordd. It is a separate module, because Helm and the
// Kubernetes types take minutes to compile.
package helmtest

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	utilyaml "k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/yaml"

	certmanagerv1 "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
)

const (
	chartDir         = "../coordd"
	releaseNamespace = "locks"
)

// apiTypes has the Go type of each kind that the chart renders.
var apiTypes = func() *runtime.Scheme {
	s := runtime.NewScheme()
	if err := errors.Join(scheme.AddToScheme(s), certmanagerv1.AddToScheme(s), monitoringv1.AddToScheme(s)); err != nil {
		panic(err)
	}
	return s
}()

// release is the input of one rendering, in releaseNamespace.
type release struct {
	Name    string // default: coordd
	Values  map[string]any
	Upgrade bool
	Chart   string // the directory; default: chartDir
	// Defaults names a chart whose values.yaml replaces that of Chart, as under --reuse-values.
	Defaults string
	// Live holds the objects that `lookup` finds. If Live is nil, `lookup` returns nothing, as under
	// `helm template`.
	Live []runtime.Object
}

// manifest is a rendered release, including its hooks.
type manifest struct {
	Objects []runtime.Object
	Notes   string
}

// render validates the values, renders the chart, and rejects unknown and duplicate fields.
func (r release) render() (*manifest, error) {
	chart, err := loader.Load(cmp.Or(r.Chart, chartDir))
	if err != nil {
		return nil, err
	}
	if r.Defaults != "" {
		chart.Values, err = common.ReadValuesFile(path.Join(r.Defaults, "values.yaml"))
		if err != nil {
			return nil, err
		}
	}
	// Helm reads values from YAML, which makes every number a float64.
	text, err := yaml.Marshal(r.Values)
	if err != nil {
		return nil, err
	}
	given, err := common.ReadValues(text)
	if err != nil {
		return nil, err
	}
	options := common.ReleaseOptions{Name: r.Name, Namespace: releaseNamespace, Revision: 1, IsInstall: !r.Upgrade, IsUpgrade: r.Upgrade}
	if options.Name == "" {
		options.Name = "coordd"
	}
	values, err := util.ToRenderValues(chart, given, options, nil)
	if err != nil {
		return nil, err
	}
	var files map[string]string
	if r.Live == nil {
		files, err = engine.Render(chart, values)
	} else {
		files, err = engine.RenderWithClientProvider(chart, values, liveObjects{fake.NewSimpleDynamicClient(apiTypes, r.Live...)})
	}
	if err != nil {
		return nil, err
	}
	m := &manifest{}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if path.Base(name) == "NOTES.txt" {
			m.Notes = files[name]
			continue
		}
		objects, err := decodeStrictly(files[name])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		m.Objects = append(m.Objects, objects...)
	}
	return m, nil
}

func (r release) mustRender(t testing.TB) *manifest {
	t.Helper()
	m, err := r.render()
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func decodeStrictly(text string) (objects []runtime.Object, err error) {
	decoder := serializer.NewCodecFactory(apiTypes, serializer.EnableStrict).UniversalDeserializer()
	documents := utilyaml.NewYAMLReader(bufio.NewReader(strings.NewReader(text)))
	for {
		document, err := documents.Read()
		if errors.Is(err, io.EOF) {
			return objects, nil
		} else if err != nil {
			return nil, err
		}
		if asJSON, err := yaml.YAMLToJSON(document); err == nil && string(asJSON) == "null" {
			continue
		}
		object, _, err := decoder.Decode(document, nil, nil)
		if err != nil {
			return nil, err
		}
		objects = append(objects, object)
	}
}

// liveObjects serves `lookup` from memory.
type liveObjects struct{ client dynamic.Interface }

func (l liveObjects) GetClientFor(apiVersion, kind string) (dynamic.NamespaceableResourceInterface, bool, error) {
	resource, _ := meta.UnsafeGuessKindToResource(schema.FromAPIVersionAndKind(apiVersion, kind))
	return l.client.Resource(resource), true, nil
}

// objectsOf returns the objects of type T, such as *corev1.Service.
func objectsOf[T metav1.Object](m *manifest) (found []T) {
	for _, object := range m.Objects {
		if typed, ok := object.(T); ok {
			found = append(found, typed)
		}
	}
	return found
}

// objectNamed returns the object of type T with the given name.
func objectNamed[T metav1.Object](t testing.TB, m *manifest, name string) (object T) {
	t.Helper()
	for _, object := range objectsOf[T](m) {
		if object.GetName() == name {
			return object
		}
	}
	t.Fatalf("the chart rendered no %T named %s", object, name)
	return object
}
