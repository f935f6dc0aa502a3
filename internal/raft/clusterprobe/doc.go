// Package clusterprobe lets a node identify the cluster at a peer address. Nodes of all releases
// reject an announcement from another cluster, so a probe is an announcement that names no cluster.
//
// The probe travels in the context of Transport.Announce, and so passes through any wrapper of a
// built-in transport. Another transport sends an ordinary announcement instead.
package clusterprobe
