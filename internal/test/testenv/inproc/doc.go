// Package inproc runs a cluster inside the test process: real Raft nodes with in-memory logs and
// transports, each with its embedded NATS server and its service.
//
// Elections run in real time, so a test with more than one member needs the integration build tag
// and must expect leader changes.
package inproc
