package gateway

import (
	"net/http"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// clusterHeader holds the node's cluster ID in a response, and the expected ID in a request. Unlike
// a parameter, a header is ignored by the releases that do not know it.
const clusterHeader = "Coordd-Cluster"

var errClusterUnknown = reject(coorddv1.CodeNotLeader, "this node has not joined a cluster yet")

// ReportCluster adds the cluster ID, if known, to the headers of a response.
func (g *Gateway) ReportCluster(h http.Header) {
	id := g.cfg.Cluster()
	if id == "" {
		return
	}
	value := g.clusterValue.Load()
	if value == nil || value[0] != id {
		value = &[1]string{id}
		g.clusterValue.Store(value)
	}
	h[clusterHeader] = value[:]
}

// checkClusterHeader rejects a request that is meant for another cluster.
func (c *call) checkClusterHeader() error {
	own := c.g.cfg.Cluster()
	for _, named := range c.r.Header[clusterHeader] {
		if named == "" { // the caller expects a check
			return badRequest("%s must not be empty", clusterHeader)
		}
		if err := checkCluster(named, own); err != nil {
			return err
		}
	}
	return nil
}

// checkCluster compares the cluster that a request specifies, if any, with this node's.
func checkCluster(named, own string) error {
	switch {
	case named == "" || named == own:
		return nil
	case own == "":
		return errClusterUnknown
	}
	return reject(coorddv1.CodeWrongCluster, "the request is for cluster %.100q, but this is cluster %s", named, own)
}
