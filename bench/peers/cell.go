package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// kind determines how a workload is measured and which table reports the result.
type kind int

const (
	kindRate kind = iota
	kindLoss
	kindMemory
	kindIdle
	kindCommand
	kindDrain
	kindFrozen
)

// workloads lists the workloads, each with the features that a system needs to run it.
var workloads = map[string]struct {
	kind  kind
	needs feature
}{
	"lock":            {kindRate, 0},
	"unawaited":       {kindRate, hasGoClient},
	"joined":          {kindRate, 0},
	"handoff":         {kindRate, 0},
	"handover":        {kindRate, 0},
	"maxhold":         {kindRate, hasHTTP},
	"python":          {kindRate, hasSessions},
	"asyncio":         {kindRate, hasSessions},
	"js":              {kindRate, hasSessions},
	"java":            {kindRate, hasJava},
	"java-handoff":    {kindRate, hasJava},
	"get":             {kindRate, 0},
	"put":             {kindRate, 0},
	"id":              {kindRate, 0},
	"sigterm":         {kindLoss, hasFailover},
	"sigkill":         {kindLoss, hasFailover},
	"sigstop":         {kindLoss, hasFailover},
	"memory":          {kindMemory, hasFailover | hasAddresses},
	"idle":            {kindIdle, hasSessions},
	"site":            {kindIdle, hasSessions},
	"held":            {kindIdle, hasSessions},
	"drain":           {kindDrain, hasSessions},
	"frozen-follower": {kindFrozen, hasSessions},
	"frozen-leader":   {kindFrozen, hasSessions},
	"run":             {kindCommand, hasGoClient},
}

func workloadNames() []string { return slices.Sorted(maps.Keys(workloads)) }

// conditions describe the simulated deployment of a cluster.
type conditions struct {
	Disk time.Duration // added to each durable write
	RTT  time.Duration // added to each round trip between nodes

	Secure bool // TLS for clients and peers, and an ordinary user
}

// cell is one workload at one size under one set of conditions.
type cell struct {
	Workload string
	Count    int // clients; for "run", unrelated processes; for "held", locks
	conditions
}

func (c cell) kind() kind { return workloads[c.Workload].kind }

func (c cell) String() string {
	s := fmt.Sprintf("%s/%d", c.Workload, c.Count)
	if c.Disk > 0 {
		s += "+disk=" + c.Disk.String()
	}
	if c.RTT > 0 {
		s += "+rtt=" + c.RTT.String()
	}
	if c.Secure {
		s += "+secure"
	}
	return s
}

// parseCell parses WORKLOAD/COUNT[+disk=DELAY][+rtt=DELAY][+secure].
func parseCell(text string) (cell, error) {
	parts := strings.Split(text, "+")
	workload, count, ok := strings.Cut(parts[0], "/")
	if !ok {
		return cell{}, errors.New("must be WORKLOAD/COUNT, as in lock/64")
	}
	if _, ok := workloads[workload]; !ok {
		return cell{}, fmt.Errorf("the workload must be one of %s", strings.Join(workloadNames(), ", "))
	}
	c := cell{Workload: workload}
	minCount := 1
	switch workload {
	case "run":
		minCount = 0
	case "handover":
		minCount = 2
	case "frozen-follower", "frozen-leader":
		minCount = 3 // one for each node
	}
	var err error
	if c.Count, err = strconv.Atoi(count); err != nil || c.Count < minCount {
		return cell{}, fmt.Errorf("the count must be an integer of at least %d", minCount)
	}
	for _, part := range parts[1:] {
		if part == "secure" {
			if c.Secure {
				return cell{}, errors.New("secure is set twice")
			}
			c.Secure = true
			continue
		}
		name, value, _ := strings.Cut(part, "=")
		delay := map[string]*time.Duration{"disk": &c.Disk, "rtt": &c.RTT}[name]
		if delay == nil {
			return cell{}, fmt.Errorf("unknown condition %q: must be disk=DELAY, rtt=DELAY or secure", part)
		}
		if *delay != 0 {
			return cell{}, fmt.Errorf("%s is set twice", name)
		}
		if *delay, err = time.ParseDuration(value); err != nil || *delay <= 0 {
			return cell{}, fmt.Errorf("%s must be a positive duration, as in %[1]s=10ms", name)
		}
	}
	return c, nil
}

// appliesTo reports whether the named system can run the cell.
func (c cell) appliesTo(name string) bool {
	system, _, _ := strings.Cut(name, "@")
	needs := workloads[c.Workload].needs
	if c.RTT > 0 {
		needs |= hasAddresses
	}
	if c.Secure {
		needs |= hasTLS
	}
	return systems[system].features&needs == needs
}

// groupCells splits cells into groups that share a cluster. Cells that report memory need a new
// cluster each. Leader losses come last in a group, because they leave a node down.
func groupCells(cells []cell) (groups [][]cell) {
	needsOwnCluster := func(c cell) bool { return c.kind() == kindMemory || c.kind() == kindIdle }
	var ordered, losses []cell
	for _, c := range cells {
		if c.kind() == kindLoss {
			losses = append(losses, c)
		} else {
			ordered = append(ordered, c)
		}
	}
	for _, c := range append(ordered, losses...) {
		i := slices.IndexFunc(groups, func(g []cell) bool {
			return !needsOwnCluster(c) && !needsOwnCluster(g[0]) && g[0].conditions == c.conditions
		})
		if i < 0 {
			groups = append(groups, []cell{c})
		} else {
			groups[i] = append(groups[i], c)
		}
	}
	return groups
}
