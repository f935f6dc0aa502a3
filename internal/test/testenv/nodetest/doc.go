// Package nodetest runs complete nodes inside the test process, with real disks and loopback
// listeners, and sends them HTTP and NATS requests. The tests of daemon, datadir and gateway share
// it. It imports those packages, so only their external tests can use it.
package nodetest
