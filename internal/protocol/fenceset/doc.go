// Package fenceset summarizes the fencing tokens that a session holds. A client and the leader
// compare their summaries, so that a keepalive response lists the holds only if they differ.
package fenceset
