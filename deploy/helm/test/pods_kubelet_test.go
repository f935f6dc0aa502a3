//go:build pods && linux

package helmtest

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// The image, as deploy/compose/Dockerfile builds it.
const (
	imageEntrypoint = "/usr/bin/coordd"
	imageCommand    = "serve"
	imageDataDir    = "/var/lib/coordd"
	imageEnv        = "COORDD_DATA_DIR=" + imageDataDir
	imagePath       = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	imageUser       = 65532
)

const (
	restartBackoff = time.Second            // a real kubelet starts at 10 s
	syncPeriod     = 100 * time.Millisecond // of controllers and Secret volumes
)

// missingTag is the tag of an image that cannot be pulled.
const missingTag = "missing"

// knownFields lists the fields of a pod that the kubelet implements, then those that it ignores
// because they concern the scheduler, cgroups, seccomp or the API server. A name covers its subtree.
var knownFields = strings.Fields(`
	hostname subdomain restartPolicy terminationGracePeriodSeconds enableServiceLinks activeDeadlineSeconds
	securityContext.runAsUser securityContext.runAsGroup securityContext.runAsNonRoot
	securityContext.fsGroup securityContext.fsGroupChangePolicy
	volumes.name volumes.emptyDir volumes.persistentVolumeClaim.claimName volumes.secret volumes.configMap
	volumes.projected.defaultMode volumes.projected.sources.secret volumes.projected.sources.configMap
	containers.name containers.command containers.args containers.ports.name containers.ports.containerPort
	containers.ports.protocol containers.env.name containers.env.value containers.env.valueFrom.fieldRef
	containers.env.valueFrom.secretKeyRef.name containers.env.valueFrom.secretKeyRef.key
	containers.volumeMounts.name containers.volumeMounts.mountPath containers.volumeMounts.readOnly containers.stdin
	containers.securityContext.readOnlyRootFilesystem containers.securityContext.allowPrivilegeEscalation
	containers.securityContext.capabilities.drop containers.lifecycle.preStop.sleep containers.lifecycle.preStop.exec
	probe.httpGet.path probe.httpGet.port probe.httpGet.scheme probe.initialDelaySeconds
	probe.periodSeconds probe.timeoutSeconds probe.failureThreshold probe.terminationGracePeriodSeconds

	affinity nodeSelector tolerations topologySpreadConstraints priorityClassName imagePullSecrets
	serviceAccountName automountServiceAccountToken securityContext.seccompProfile containers.image
	containers.imagePullPolicy containers.resources containers.terminationMessagePolicy`)

var fieldAliases = regexp.MustCompile(`^containers\.\w+Probe`)

// unknownFields returns the paths below v that knownFields does not cover.
func unknownFields(path string, v any) (unknown []string) {
	path = fieldAliases.ReplaceAllString(strings.Replace(path, "initContainers", "containers", 1), "probe")
	if v == nil || slices.Contains(knownFields, path) {
		return nil
	}
	switch v := v.(type) {
	case map[string]any:
		for name, field := range v {
			unknown = append(unknown, unknownFields(strings.TrimPrefix(path+"."+name, "."), field)...)
		}
	case []any:
		for _, item := range v {
			unknown = append(unknown, unknownFields(path, item)...)
		}
	default:
		return []string{path}
	}
	return unknown
}

// validatePod rejects a pod that the kubelet would not run faithfully.
func validatePod(spec corev1.PodSpec) error {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&spec)
	if unknown := unknownFields("", fields); len(unknown) > 0 {
		return fmt.Errorf("the test kubelet does not implement %v", unknown)
	}
	if len(spec.Containers) != 1 {
		return fmt.Errorf("the test kubelet runs one container per pod, not %d", len(spec.Containers))
	}
	return err
}

// pod is one incarnation of a pod: a replacement has the same name and a new address.
type pod struct {
	corev1.Pod
	k        *cluster
	dir      string
	netns    string
	revision string // of the template
	created  time.Time

	ctx    context.Context // done once the pod is deleted
	delete context.CancelFunc
	done   chan struct{} // closed when no container will run again

	projected map[string]map[string]volumeFile
	killed    atomic.Bool
	nodeLost  atomic.Bool  // the kubelet has no contact with the API server
	forced    atomic.Bool  // the API server has forgotten the pod, which may still run
	skipsHook atomic.Bool  // the preStop command does not run
	pending   atomic.Value // string: why no container has started
	readyAt   atomic.Int64 // Unix nanoseconds; 0 while not ready
	restarts  atomic.Int32
	succeeded atomic.Bool
	process   atomic.Pointer[testenv.Process]
}

func (p *pod) ready() bool { return p.readyAt.Load() != 0 && p.ctx.Err() == nil && !p.nodeLost.Load() }

// finished reports whether the API server lists the pod no longer, or lists it as terminated.
func (p *pod) finished() bool {
	select {
	case <-p.done:
		return true
	default:
		return p.forced.Load()
	}
}

// kill deletes the pod without a grace period.
func (p *pod) kill() {
	p.killed.Store(true)
	p.delete()
}

// log returns the output of all containers of the pod.
func (p *pod) log() string {
	b, _ := os.ReadFile(filepath.Join(p.dir, "log")) // absent until a container starts
	return string(b)
}

// run is the life cycle of the pod.
func (p *pod) run() {
	defer close(p.done)
	defer p.awaitNode()
	if deadline := p.Spec.ActiveDeadlineSeconds; deadline != nil {
		defer time.AfterFunc(seconds(*deadline), p.delete).Stop()
	}
	for err := p.schedule(); err != nil; err = p.schedule() {
		if p.pending.Store(err.Error()); !sleep(p.ctx, syncPeriod) {
			return
		}
	}
	p.k.check(ip("", "netns add %[1]s\nlink add name %[1]s type veth peer name eth0 netns %[1]s\nlink set %[1]s master cni0 up", p.netns))
	p.k.check(ip(p.netns, "link set lo up\naddr add %s/16 dev eth0\nlink set eth0 up", p.Status.PodIP))
	p.k.check(ip(p.netns, "neigh add %s lladdr 02:00:00:00:00:02 dev eth0", wildcardAddress)) // no host has that MAC
	defer func() { p.k.check(ip("", "link del %[1]s\nnetns del %[1]s", p.netns)) }()

	for _, c := range slices.Concat(p.Spec.InitContainers, p.Spec.Containers) {
		always := c.Name == p.Spec.Containers[0].Name && cmp.Or(p.Spec.RestartPolicy, "Always") == "Always"
		for !p.runContainer(c) || always {
			if p.Spec.RestartPolicy == corev1.RestartPolicyNever || !sleep(p.ctx, restartBackoff) {
				return
			}
			p.restarts.Add(1)
		}
	}
	p.succeeded.Store(true)
}

// runContainer runs a container until it exits, fails a probe or is deleted, and reports success.
func (p *pod) runContainer(c corev1.Container) bool {
	config, err := p.containerConfig(c)
	for ; err != nil; config, err = p.containerConfig(c) {
		if p.pending.Store(err.Error()); !sleep(p.ctx, syncPeriod) {
			return false
		}
	}
	p.refreshVolumes() // a crashing container can exit before the first period ends
	cmd := config.command()
	if c.Stdin {
		_, err := cmd.StdinPipe() // stays open until the process exits
		p.k.check(err)
	}
	process, err := testenv.Launch(cmd, filepath.Join(p.dir, "log"))
	if p.k.check(err); err != nil {
		return false
	}
	p.process.Store(process)
	ctx, stop := context.WithCancel(p.ctx)
	var probes sync.WaitGroup
	probes.Go(func() { p.runProbes(ctx, c, stop) })
	defer func() {
		stop()
		probes.Wait()
		p.readyAt.Store(0)
	}()
	for ctx.Err() == nil {
		select {
		case <-process.Done():
			return process.ExitCode() == 0
		case <-ctx.Done():
		case <-time.After(syncPeriod):
			p.refreshVolumes()
		}
	}
	p.awaitNode()
	if !p.killed.Load() {
		period := p.Spec.TerminationGracePeriodSeconds
		if p.ctx.Err() == nil { // a probe has failed
			period = cmp.Or(value(c.LivenessProbe).TerminationGracePeriodSeconds, period)
		}
		grace, cancel := context.WithTimeout(context.Background(), seconds(*cmp.Or(period, new(int64(30)))))
		defer cancel()
		if hook := value(value(c.Lifecycle).PreStop).Exec; hook != nil && !p.skipsHook.Load() {
			config.Argv = hook.Command
			p.runPreStop(grace, config)
		}
		time.Sleep(seconds(value(value(value(c.Lifecycle).PreStop).Sleep).Seconds))
		_ = process.Signal(syscall.SIGTERM) // fails only if the process has exited
		select {
		case <-process.Done():
		case <-grace.Done():
			p.k.t.Errorf("%s did not stop within its grace period", p.Name)
		}
	}
	process.Kill()
	return false
}

// runPreStop runs a hook until the hook exits, the grace period ends or the pod is killed.
func (p *pod) runPreStop(grace context.Context, config containerConfig) {
	hook, err := testenv.Launch(config.command(), filepath.Join(p.dir, "log"))
	if err != nil {
		p.k.check(err)
		return
	}
	defer hook.Kill()
	for !p.killed.Load() && sleep(grace, syncPeriod) {
		select {
		case <-hook.Done():
			p.k.logf("the preStop hook of %s exited with code %d", p.Name, hook.ExitCode())
			return
		default:
		}
	}
}

// object returns the pod as the API server reports it.
func (p *pod) object() *corev1.Pod {
	o := p.Pod.DeepCopy()
	o.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionFalse}}
	if p.readyAt.Load() != 0 && !p.nodeLost.Load() {
		o.Status.Conditions[0].Status = corev1.ConditionTrue
	}
	if p.ctx.Err() != nil {
		o.DeletionTimestamp = new(metav1.Now())
	}
	return o
}

// runProbes maintains the pod's readiness, and calls restart if the container must restart.
func (p *pod) runProbes(ctx context.Context, c corev1.Container, restart func()) {
	// watch reports each success, and each failure from the threshold on, until report returns false.
	watch := func(probe *corev1.Probe, report func(ok bool) bool) {
		if probe == nil {
			report(true)
			return
		}
		failures := int32(0)
		for wait := probe.InitialDelaySeconds; sleep(ctx, seconds(wait)); wait = cmp.Or(probe.PeriodSeconds, 10) {
			if failures++; p.probe(ctx, c, probe) {
				failures = 0
			}
			if (failures == 0 || failures >= cmp.Or(probe.FailureThreshold, 3)) && !report(failures == 0) {
				return
			}
		}
	}
	alive := func(ok bool) bool {
		if !ok && ctx.Err() == nil {
			p.k.logf("%s failed its startup or liveness probe", p.Name)
			restart()
		}
		return ok
	}
	watch(c.StartupProbe, func(ok bool) bool { alive(ok); return false })
	var liveness sync.WaitGroup
	defer liveness.Wait()
	liveness.Go(func() { watch(c.LivenessProbe, alive) })
	watch(c.ReadinessProbe, func(ok bool) bool {
		if !ok {
			p.readyAt.Store(0)
		} else if p.readyAt.CompareAndSwap(0, time.Now().UnixNano()) {
			p.k.logf("%s is ready", p.Name)
		}
		return true
	})
}

func (p *pod) probe(ctx context.Context, c corev1.Container, probe *corev1.Probe) bool {
	ctx, cancel := context.WithTimeout(ctx, seconds(cmp.Or(probe.TimeoutSeconds, 1)))
	defer cancel()
	h := probe.HTTPGet
	url := strings.ToLower(string(cmp.Or(h.Scheme, "HTTP"))) + "://" + p.address(h.Port) + h.Path
	// The kubelet neither verifies the server nor presents a certificate.
	status, _, err := httpGet(ctx, url, &tls.Config{InsecureSkipVerify: true}, nil)
	return err == nil && status < http.StatusBadRequest
}

// address returns the pod's address for a port number or name.
func (p *pod) address(port intstr.IntOrString) string {
	for _, cp := range p.Spec.Containers[0].Ports {
		if port.Type == intstr.String && cp.Name == port.StrVal {
			port = intstr.FromInt32(cp.ContainerPort)
		}
	}
	return net.JoinHostPort(p.Status.PodIP, port.String())
}

var variableReference = regexp.MustCompile(`\$\$|\$\([^)]*\)`)

// expand replaces $(NAME) as Kubernetes does: an undefined name stays, and $$ is an escape.
func expand(s string, env map[string]string) string {
	return variableReference.ReplaceAllStringFunc(s, func(ref string) string {
		if ref == "$$" {
			return "$"
		}
		if v, ok := env[ref[2:len(ref)-1]]; ok {
			return v
		}
		return ref
	})
}

func (p *pod) environment(c corev1.Container) (map[string]string, error) {
	env := map[string]string{}
	if links := p.Spec.EnableServiceLinks; links == nil || *links {
		env = p.k.serviceLinks()
	}
	fields := map[string]string{"metadata.name": p.Name, "metadata.namespace": p.Namespace, "status.podIP": p.Status.PodIP}
	for _, e := range c.Env {
		v, ok := expand(e.Value, env), true
		if ref := value(e.ValueFrom).FieldRef; ref != nil {
			v, ok = fields[ref.FieldPath]
		}
		if ref := value(e.ValueFrom).SecretKeyRef; ref != nil {
			data, err := p.k.data("secret", ref.Name)
			if err != nil {
				return nil, err
			}
			v, ok = string(data[ref.Key]), data[ref.Key] != nil
		}
		if !ok {
			return nil, fmt.Errorf("no value for variable %s: %v", e.Name, e.ValueFrom)
		}
		env[e.Name] = v
	}
	return env, nil
}

func (p *pod) containerConfig(c corev1.Container) (containerConfig, error) {
	if _, broken := p.k.broken.Load(p.Name); broken || c.Image == "coordd:"+missingTag {
		return containerConfig{}, errors.New("the container cannot start")
	}
	if p.nodeLost.Load() {
		return containerConfig{}, errors.New("the node is unreachable")
	}
	binary := os.Getenv(envBinary)
	if c.Image == os.Getenv(envReleasedImage) {
		binary = os.Getenv(envReleasedBinary)
	}
	podSC, sc := value(p.Spec.SecurityContext), value(c.SecurityContext)
	config := containerConfig{
		Root: filepath.Join(p.dir, "root"), Netns: p.netns, Hostname: cmp.Or(p.Spec.Hostname, p.Name),
		UID:              int(*cmp.Or(podSC.RunAsUser, new(int64(imageUser)))),
		GID:              int(*cmp.Or(podSC.RunAsGroup, new(int64(imageUser)))),
		ReadOnlyRoot:     value(sc.ReadOnlyRootFilesystem),
		NoNewPrivileges:  sc.AllowPrivilegeEscalation != nil && !*sc.AllowPrivilegeEscalation,
		DropCapabilities: slices.Contains(value(sc.Capabilities).Drop, "ALL"),
		Mounts: []bindMount{
			{binary, imageEntrypoint, true}, {p.dnsDir(), "/etc/dns", true}, {os.DevNull, os.DevNull, false},
		},
	}
	if value(podSC.RunAsNonRoot) && config.UID == 0 {
		return config, errors.New("runAsNonRoot is set, but the user is root")
	}
	if podSC.FSGroup != nil {
		config.Groups = []int{int(*podSC.FSGroup)}
	}
	for _, m := range c.VolumeMounts {
		i := slices.IndexFunc(p.Spec.Volumes, func(v corev1.Volume) bool { return v.Name == m.Name })
		if i < 0 {
			return config, fmt.Errorf("volume %q not found", m.Name)
		}
		v := p.Spec.Volumes[i]
		writable := !m.ReadOnly && (v.PersistentVolumeClaim != nil || v.EmptyDir != nil)
		config.Mounts = append(config.Mounts, bindMount{p.volumeDir(v), m.MountPath, !writable})
	}
	env, err := p.environment(c)
	for name, v := range env {
		config.Env = append(config.Env, name+"="+v)
	}
	for _, v := range []string{imageEnv, "PATH=" + imagePath, "HOME=/", "HOSTNAME=" + config.Hostname} {
		if name, _, _ := strings.Cut(v, "="); env[name] == "" {
			config.Env = append(config.Env, v)
		}
	}
	if len(c.Command) == 0 {
		config.Argv = []string{imageEntrypoint}
		if len(c.Args) == 0 {
			c.Args = []string{imageCommand}
		}
	}
	for _, arg := range slices.Concat(c.Command, c.Args) {
		config.Argv = append(config.Argv, expand(arg, env))
	}
	return config, errors.Join(err, os.MkdirAll(config.Root, 0o755))
}

// exec runs a command with the container's environment and volumes, as `kubectl exec` does.
func (p *pod) exec(argv ...string) (string, error) {
	config, err := p.containerConfig(p.Spec.Containers[0])
	if err != nil {
		return "", err
	}
	config.Argv = argv
	var stderr strings.Builder
	cmd := config.command()
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s in %s: %w: %s", strconv.Quote(strings.Join(argv, " ")), p.Name, err, &stderr)
	}
	return string(out), err
}
