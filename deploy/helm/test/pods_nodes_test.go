//go:build pods && linux

package helmtest

import (
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// Each simulated pod has a node of its own.

// schedule places the pod and prepares its volumes. An error keeps the pod pending.
func (p *pod) schedule() error {
	for _, term := range value(value(p.Spec.Affinity).PodAntiAffinity).RequiredDuringSchedulingIgnoredDuringExecution {
		if others := p.k.selectPods(term.LabelSelector.MatchLabels); term.TopologyKey == corev1.LabelOSStable && len(others) > 0 {
			return fmt.Errorf("no node satisfies the anti-affinity to %s", others[0].Name)
		}
	}
	return p.mountVolumes()
}

// isolateNode cuts the pod's kubelet off from the API server. The container keeps running, and a
// deleted pod stays Terminating, until reconnect is called.
func (p *pod) isolateNode() (reconnect func()) {
	p.nodeLost.Store(true)
	p.k.logf("the node of %s is unreachable", p.Name)
	return func() { p.nodeLost.Store(false) }
}

// powerOffNode is isolateNode for a node that runs nothing and drops all packets.
func (p *pod) powerOffNode() {
	p.isolateNode()
	p.k.check(ip("", "link set %s down", p.netns))
	p.process.Load().Kill()
}

// awaitNode blocks while the pod's kubelet can neither learn of a deletion nor confirm one.
func (p *pod) awaitNode() {
	for p.nodeLost.Load() && sleep(p.k.t.Context(), syncPeriod) {
	}
}

// forceDelete removes the pod from the API server without waiting for its kubelet.
func (p *pod) forceDelete() {
	p.kill()
	if !p.nodeLost.Load() {
		<-p.done
	}
	p.forced.Store(true)
}

// deleteWithin deletes the pod with a shorter grace period. A kubelet keeps the period of an earlier
// deletion.
func (p *pod) deleteWithin(grace time.Duration) {
	if p.ctx.Err() == nil {
		time.AfterFunc(grace, p.kill)
	}
	p.delete()
}
