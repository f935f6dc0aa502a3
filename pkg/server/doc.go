// Package server runs a complete coordd node inside a Go program. The node runs the same code as
// `coordd serve`, and one cluster can mix both kinds of members.
//
// [Start] starts a node, [Server.Ready] waits until the node can serve requests, [Server.Client]
// connects to it in process, and [Server.Handler] provides its HTTP API. [Server.Stop] hands over
// leadership and releases the node's files and ports.
//
// A node changes nothing process-wide. It installs no signal handler, leaves the garbage collector
// and the timer slack alone, reads no COORDD_ variable, does not notify systemd, and logs and
// registers metrics only where [Config] says. A process can run several nodes.
//
// Importing this package links the NATS server, which imports net/http/pprof and expvar. Those
// packages add /debug/pprof/ and /debug/vars to [net/http.DefaultServeMux], so do not serve the
// default mux on a public address.
//
// A program that only connects to a cluster needs package client, which links no server code.
package server
