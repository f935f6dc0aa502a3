package devcluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/ports"
)

// Node is one node of a development cluster.
type Node struct {
	Name     string `json:"name"`
	Peer     string `json:"peer"`  // Raft address; persisted because it is recorded in the log
	Route    string `json:"route"` // NATS route address
	NATSPort int    `json:"-"`
	HTTPPort int    `json:"-"`
}

// NATSURL returns the URL of the node's NATS server.
func (n *Node) NATSURL() string { return "nats://127.0.0.1:" + strconv.Itoa(n.NATSPort) }

// HTTPURL returns the URL of the node's HTTP API and console.
func (n *Node) HTTPURL() string { return "http://127.0.0.1:" + strconv.Itoa(n.HTTPPort) }

// Plan holds the addresses and directories of the nodes.
type Plan struct {
	Cluster string  `json:"cluster"`
	Nodes   []*Node `json:"nodes"`
	Dir     string  `json:"-"`
}

const (
	clusterName = "dev"
	layoutName  = "layout.json"
)

// Exists reports whether dir holds a development cluster.
func Exists(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, layoutName))
	return err == nil
}

func (p *Plan) dataDir(n *Node) string { return filepath.Join(p.Dir, n.Name) }
func (p *Plan) logPath(n *Node) string { return filepath.Join(p.Dir, n.Name+".log") }

// NATSURLs returns the NATS URLs of all nodes, separated by commas.
func (p *Plan) NATSURLs() string {
	var urls []string
	for _, n := range p.Nodes {
		urls = append(urls, n.NATSURL())
	}
	return strings.Join(urls, ",")
}

// newPlan assigns ports to the nodes. An existing cluster keeps its peer addresses.
func newPlan(o Options, dir string, out io.Writer) (*Plan, error) {
	path := filepath.Join(dir, layoutName)
	p := &Plan{Cluster: clusterName, Dir: dir}
	b, err := os.ReadFile(path)
	switch {
	case err == nil:
		if err := json.Unmarshal(b, p); err != nil {
			return nil, fmt.Errorf("failed to parse %s: %w", path, err)
		}
		if len(p.Nodes) != o.Nodes {
			return nil, usagef("%s contains a cluster of %d nodes; use --nodes %d or another directory",
				dir, len(p.Nodes), len(p.Nodes))
		}
		for _, n := range p.Nodes {
			for _, addr := range []string{n.Peer, n.Route} {
				if !isFree(addr) {
					return nil, fmt.Errorf("address %s of node %s in %s is already in use", addr, n.Name, dir)
				}
			}
		}
	case errors.Is(err, os.ErrNotExist):
		addrs, err := ports.Addresses(2 * o.Nodes)
		if err != nil {
			return nil, err
		}
		for i := range o.Nodes {
			p.Nodes = append(p.Nodes, &Node{Name: fmt.Sprintf("n%d", i+1), Peer: addrs[2*i], Route: addrs[2*i+1]})
		}
		if b, err = json.Marshal(p); err != nil {
			return nil, err
		}
		if err := files.WriteFile(path, b, 0o600); err != nil {
			return nil, err
		}
	default:
		return nil, fmt.Errorf("failed to read %s: %w", path, err)
	}
	nats, err := portBlock("nats-port", o.NATSPort, o.Nodes, o.NATSPortFixed, o.HTTPPort, out)
	if err != nil {
		return nil, err
	}
	http, err := portBlock("http-port", o.HTTPPort, o.Nodes, o.HTTPPortFixed, nats, out)
	if err != nil {
		return nil, err
	}
	for i, n := range p.Nodes {
		n.NATSPort = nats + i
		n.HTTPPort = http + i
	}
	return p, nil
}

// portBlock returns the first of n consecutive free ports. It prefers the range starting at first.
// Unless fixed is set, it falls back to the next free range that does not overlap the n ports
// starting at other.
func portBlock(flag string, first, n int, fixed bool, other int, out io.Writer) (int, error) {
	if first < 1 || first+n-1 > 65535 {
		return 0, usagef("invalid --%s: ports %d to %d must be between 1 and 65535", flag, first, first+n-1)
	}
	inUse := firstInUse(first, n)
	if inUse == 0 {
		return first, nil
	}
	if fixed {
		return 0, fmt.Errorf("--%s %d: port %d is in use", flag, first, inUse)
	}
	for block := first + n; block+n-1 <= 65535; block += n {
		if !Overlap(block, other, n) && firstInUse(block, n) == 0 {
			fmt.Fprintf(out, "port %d is in use; using %d to %d for --%s\n", inUse, block, block+n-1, flag)
			return block, nil
		}
	}
	return 0, fmt.Errorf("--%s: failed to find %d consecutive free ports at or above %d", flag, n, first)
}

// Overlap reports whether the ranges of n ports starting at a and b overlap.
func Overlap(a, b, n int) bool { return a < b+n && b < a+n }

// firstInUse returns the first port of the range that is in use, or 0 if all are free.
func firstInUse(first, n int) int {
	for port := first; port < first+n; port++ {
		if !isFree(net.JoinHostPort("127.0.0.1", strconv.Itoa(port))) {
			return port
		}
	}
	return 0
}

func isFree(addr string) bool { return ports.Probe(addr) == nil }
