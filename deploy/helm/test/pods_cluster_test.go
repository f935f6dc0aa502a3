//go:build pods && linux

package helmtest

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// cluster simulates one namespace of a Kubernetes cluster: an object store, the StatefulSet and Job
// controllers, DNS and kube-proxy. Its network is a bridge in the test's own network namespace.
type cluster struct {
	t         *testing.T
	namespace string
	dir       string
	started   time.Time
	workers   sync.WaitGroup
	claimSync sync.Mutex // a late sync must not delete the successor of a claim

	mu       sync.Mutex
	objects  map[objectKey]metav1.Object
	pods     map[string]*pod
	history  []*pod        // all incarnations, oldest first
	hosts    zone          // never modified in place
	dnsDelay time.Duration // from the creation of a pod until its name resolves
	dnsFails bool

	outsideQueries map[string]bool // the queried names that are not in the cluster's domain
	noWildcard     atomic.Bool     // the nodes' search domain has no records

	broken            sync.Map            // the names of pods whose containers cannot start
	preferredEndpoint atomic.Pointer[pod] // if set, receives all new connections to a Service

	frozenHosts map[string]zone // by the address of the pod that queries
}

type objectKey struct {
	kind reflect.Type
	name string
}

// newCluster requires a process in which isolate has returned true.
func newCluster(t *testing.T, namespace string) *cluster {
	k := &cluster{t: t, namespace: namespace, dir: "/run/cluster", started: time.Now(),
		objects: map[objectKey]metav1.Object{}, pods: map[string]*pod{}}
	// Without a fixed address, the bridge would change its own whenever a port comes or goes.
	testenv.Must(t, ip("", "link set lo up\nlink add name cni0 address 02:00:00:00:00:01 type bridge\naddr add 10.244.0.1/16 dev cni0\nlink set cni0 up"))
	k.startDNS()
	k.workers.Go(func() {
		for sleep(t.Context(), syncPeriod) {
			k.syncClaims()
			for _, set := range list[*appsv1.StatefulSet](k) {
				k.syncStatefulSet(set)
			}
			k.syncDNS()
		}
		for _, p := range k.allPods() {
			p.kill()
		}
	})
	t.Cleanup(func() {
		for _, p := range k.allPods() {
			p.kill()
		}
		k.workers.Wait()
		for _, p := range k.allPods() {
			if lines := strings.Split(p.log(), "\n"); t.Failed() {
				t.Logf("log of %s at %s (pending: %v):\n%s", p.Name, p.Status.PodIP, p.pending.Load(), strings.Join(lines[max(0, len(lines)-30):], "\n"))
			}
		}
	})
	return k
}

func (k *cluster) logf(format string, args ...any) {
	k.t.Helper()
	k.t.Logf("%5.1fs %s", time.Since(k.started).Seconds(), fmt.Sprintf(format, args...))
}

// check fails the test from any goroutine.
func (k *cluster) check(err error) {
	if k.t.Helper(); err != nil {
		k.t.Error(err)
	}
}

// get returns the named object, or nil.
func get[T metav1.Object](k *cluster, name string) T {
	k.mu.Lock()
	defer k.mu.Unlock()
	o, _ := k.objects[objectKey{reflect.TypeFor[T](), name}].(T)
	return o
}

func list[T any](k *cluster) (all []T) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, o := range k.objects {
		if o, ok := o.(T); ok {
			all = append(all, o)
		}
	}
	return all
}

// apply creates or replaces an object, which the caller must not modify afterwards.
func (k *cluster) apply(o metav1.Object) {
	switch o := o.(type) {
	case *corev1.Service:
		if old := get[*corev1.Service](k, o.Name); old != nil {
			o.Spec.ClusterIP = old.Spec.ClusterIP
		} else if o.Spec.ClusterIP == "" {
			o.Spec.ClusterIP = fmt.Sprintf("10.244.255.%d", 1+len(list[*corev1.Service](k)))
			k.proxy(o)
		}
	case *corev1.PersistentVolumeClaim:
		if old := get[*corev1.PersistentVolumeClaim](k, o.Name); old != nil {
			o.Status = old.Status
		} else {
			o.Status.Phase = corev1.ClaimPending
			k.check(os.RemoveAll(k.claimDir(o.Name)))
		}
	case *appsv1.StatefulSet:
		testenv.Must(k.t, validatePod(o.Spec.Template.Spec))
		strategy := o.Spec.UpdateStrategy
		if o.Spec.Ordinals != nil || value(value(strategy.RollingUpdate).Partition) != 0 || strategy.Type == appsv1.OnDeleteStatefulSetStrategyType {
			k.t.Fatal("the test controller implements only the default ordinals and update strategy")
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.objects[objectKey{reflect.TypeOf(o), o.GetName()}] = o
}

func (k *cluster) remove(o metav1.Object) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.objects, objectKey{reflect.TypeOf(o), o.GetName()})
}

// pod returns the current pod of that name, or nil.
func (k *cluster) pod(name string) *pod {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.pods[name]
}

func (k *cluster) allPods() []*pod {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.history)
}

// selectPods returns the unfinished pods that have the labels.
func (k *cluster) selectPods(selector map[string]string) []*pod {
	return slices.DeleteFunc(k.allPods(), func(p *pod) bool {
		return p.finished() || !labels.SelectorFromSet(selector).Matches(labels.Set(p.Labels))
	})
}

func (k *cluster) startPod(name string, template corev1.PodTemplateSpec, revision string) *pod {
	k.mu.Lock()
	defer k.mu.Unlock()
	n := len(k.history)
	p := &pod{Pod: corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}, k: k, netns: fmt.Sprint("pod", n),
		revision: revision, created: time.Now(), done: make(chan struct{}), projected: map[string]map[string]volumeFile{}}
	p.Name, p.Namespace, p.Status.PodIP = name, k.namespace, fmt.Sprintf("10.244.%d.%d", 1+n/200, 1+n%200)
	p.dir = filepath.Join(k.dir, p.netns)
	p.ctx, p.delete = context.WithCancel(context.Background())
	k.pods[name], k.history = p, append(k.history, p)
	k.logf("%s is created at %s", name, p.Status.PodIP)
	k.check(p.writeResolverFiles())
	k.workers.Go(p.run)
	return p
}

func revisionOf(set *appsv1.StatefulSet) string {
	b, _ := json.Marshal(set.Spec.Template) // cannot fail for an API type
	return string(b)
}

// syncStatefulSet makes one step towards the desired pods.
func (k *cluster) syncStatefulSet(set *appsv1.StatefulSet) {
	replicas := int(*set.Spec.Replicas)
	for ordinal := range max(replicas, len(k.allPods())) {
		name := fmt.Sprint(set.Name, "-", ordinal)
		p := k.pod(name)
		switch {
		case p != nil && p.finished():
			k.logf("%s is gone", name)
			for _, claim := range set.Spec.VolumeClaimTemplates {
				if ordinal >= replicas && value(set.Spec.PersistentVolumeClaimRetentionPolicy).WhenScaled == "Delete" {
					k.deleteClaim(claim.Name + "-" + name)
				}
			}
			k.mu.Lock()
			delete(k.pods, name)
			k.mu.Unlock()
		case p != nil && ordinal >= replicas:
			p.delete()
		case p == nil && ordinal < replicas:
			k.syncClaims() // the controller creates no pod for a claim that is being deleted
			p = k.startStatefulPod(set, name)
		}
		if ordinal < replicas && !p.ready() && set.Spec.PodManagementPolicy != appsv1.ParallelPodManagement {
			return
		}
	}
	// A rolling update replaces the highest outdated pod once all pods above it are available.
	// As before Kubernetes 1.37, the pods below do not matter.
	for ordinal := replicas - 1; ordinal >= 0; ordinal-- {
		p := k.pod(fmt.Sprint(set.Name, "-", ordinal))
		if p != nil && p.revision != revisionOf(set) {
			p.delete()
		}
		if !available(set, p) {
			return
		}
	}
}

func available(set *appsv1.StatefulSet, p *pod) bool {
	return p != nil && p.revision == revisionOf(set) && p.ready() &&
		time.Since(time.Unix(0, p.readyAt.Load())) >= seconds(set.Spec.MinReadySeconds)
}

func (k *cluster) startStatefulPod(set *appsv1.StatefulSet, name string) *pod {
	template := set.Spec.Template.DeepCopy()
	template.Spec.Hostname, template.Spec.Subdomain = name, set.Spec.ServiceName
	for _, claim := range set.Spec.VolumeClaimTemplates {
		volume := corev1.Volume{Name: claim.Name}
		claim.Name, claim.Namespace = claim.Name+"-"+name, k.namespace
		volume.PersistentVolumeClaim = &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim.Name}
		template.Spec.Volumes = append(template.Spec.Volumes, volume)
		if get[*corev1.PersistentVolumeClaim](k, claim.Name) == nil {
			k.apply(&claim)
		}
	}
	return k.startPod(name, *template, revisionOf(set))
}

// rolledOut returns nil if the StatefulSet has exactly its desired pods, all available.
func (k *cluster) rolledOut(name string) error {
	set := get[*appsv1.StatefulSet](k, name)
	for ordinal := range max(int(*set.Spec.Replicas), len(k.allPods())) {
		p, wanted := k.pod(fmt.Sprint(name, "-", ordinal)), ordinal < int(*set.Spec.Replicas)
		if wanted && !available(set, p) || !wanted && p != nil {
			return fmt.Errorf("pod %s-%d is not in its desired state", name, ordinal)
		}
	}
	return nil
}

// runJob runs a Job to its end and returns the last pod, with an error unless that pod succeeded.
func (k *cluster) runJob(name string, job batchv1.JobSpec) (*pod, error) {
	testenv.Must(k.t, validatePod(job.Template.Spec))
	deadline := time.After(min(testenv.Timeout, seconds(*cmp.Or(job.ActiveDeadlineSeconds, new(int64(3600))))))
	for attempt := int32(0); ; attempt++ {
		p := k.startPod(fmt.Sprint(name, "-", len(k.allPods())), job.Template, "")
		select {
		case <-p.done:
		case <-deadline:
			p.kill()
			return p, fmt.Errorf("job %s exceeded its deadline:\n%s", name, p.log())
		}
		if p.succeeded.Load() {
			return p, nil
		}
		if attempt >= *cmp.Or(job.BackoffLimit, new(int32(6))) {
			return p, fmt.Errorf("job %s reached its backoff limit:\n%s", name, p.log())
		}
		time.Sleep(restartBackoff)
	}
}

// endpoints returns the pods behind a Service.
func (k *cluster) endpoints(s *corev1.Service) []*pod {
	return slices.DeleteFunc(k.selectPods(s.Spec.Selector), func(p *pod) bool {
		return !p.ready() && !s.Spec.PublishNotReadyAddresses
	})
}

// syncDNS publishes the names of Services and pods.
func (k *cluster) syncDNS() {
	k.mu.Lock()
	delay := k.dnsDelay
	k.mu.Unlock()
	hosts := zone{}
	add := func(name, address string) {
		name += "." + k.namespace + ".svc.cluster.local"
		hosts[name] = append(hosts[name], address)
	}
	for _, s := range list[*corev1.Service](k) {
		if s.Spec.ClusterIP != corev1.ClusterIPNone {
			add(s.Name, s.Spec.ClusterIP)
			continue
		}
		for _, p := range k.endpoints(s) {
			if time.Since(p.created) < delay {
				continue
			}
			if add(s.Name, p.Status.PodIP); p.Spec.Subdomain == s.Name {
				add(p.Spec.Hostname+"."+s.Name, p.Status.PodIP)
			}
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.hosts = hosts
}

// Dial connects the test process to an address in the cluster, using the cluster's DNS.
func (k *cluster) Dial(network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	host = strings.TrimSuffix(host, ".")
	k.mu.Lock()
	var addresses []string
	for _, domain := range []string{"", ".cluster.local", ".svc.cluster.local", "." + k.namespace + ".svc.cluster.local"} {
		addresses = append(addresses, k.hosts[host+domain]...)
	}
	k.mu.Unlock()
	if len(addresses) > 0 {
		host = addresses[rand.N(len(addresses))]
	} else if net.ParseIP(host) == nil {
		return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	return net.DialTimeout(network, net.JoinHostPort(host, port), 2*time.Second)
}

// proxy forwards each connection to a Service's address to one of its endpoints.
func (k *cluster) proxy(s *corev1.Service) {
	testenv.Must(k.t, ip("", "addr add %s/32 dev cni0", s.Spec.ClusterIP))
	for _, port := range s.Spec.Ports {
		l, err := net.Listen("tcp", fmt.Sprint(s.Spec.ClusterIP, ":", port.Port))
		testenv.Must(k.t, err)
		context.AfterFunc(k.t.Context(), func() { l.Close() })
		forward := func(in net.Conn) {
			defer in.Close()
			pods := k.endpoints(s)
			if p := k.preferredEndpoint.Load(); slices.Contains(pods, p) {
				pods = []*pod{p}
			}
			if len(pods) == 0 {
				return
			}
			out, err := k.Dial("tcp", pods[rand.N(len(pods))].address(cmp.Or(port.TargetPort, intstr.FromInt32(port.Port))))
			if err != nil {
				return
			}
			go func() {
				defer out.Close()
				_, _ = io.Copy(out, in)
			}()
			_, _ = io.Copy(in, out)
		}
		go func() {
			for in, err := l.Accept(); err == nil; in, err = l.Accept() {
				go forward(in)
			}
		}()
	}
}

// serviceLinks returns the Docker-style variables that the kubelet derives from Services.
func (k *cluster) serviceLinks() map[string]string {
	env := map[string]string{}
	for _, s := range list[*corev1.Service](k) {
		if s.Spec.ClusterIP == corev1.ClusterIPNone {
			continue
		}
		set := func(name, v string) { env[strings.ToUpper(strings.ReplaceAll(s.Name+"_"+name, "-", "_"))] = v }
		set("SERVICE_HOST", s.Spec.ClusterIP)
		for i, port := range s.Spec.Ports {
			number := fmt.Sprint(port.Port)
			url, prefix := "tcp://"+s.Spec.ClusterIP+":"+number, "PORT_"+number+"_TCP"
			if i == 0 {
				set("SERVICE_PORT", number)
				set("PORT", url)
			}
			set("SERVICE_PORT_"+port.Name, number)
			set(prefix, url)
			set(prefix+"_PROTO", "tcp")
			set(prefix+"_PORT", number)
			set(prefix+"_ADDR", s.Spec.ClusterIP)
		}
	}
	return env
}

func httpGet(ctx context.Context, url string, config *tls.Config, header http.Header) (status int, body string, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, "", err
	}
	maps.Copy(req.Header, header)
	resp, err := (&http.Transport{TLSClientConfig: config, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(b), err
}

// sleep reports whether d elapsed before ctx was done.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

func seconds[T int32 | int64](n T) time.Duration { return time.Duration(n) * time.Second }

// value returns what an optional field points to, or the zero value.
func value[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}
