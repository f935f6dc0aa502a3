// Package e2e tests clusters of three or five real `coordd serve` processes under client load and
// faults. The suites have their own build tags and make targets (test-e2e, test-disk, test-net and
// others) because they take minutes, and the disk and network suites need root. The files of a
// suite share a prefix, such as disk_, net_, ids_ or upgrade_.
//
// cluster adds the operator's commands to testenv's cluster. workload runs clients and checks their
// observations: the history of each lock must be linearizable (porcupine), each fencing token and
// ID must be unique, locks held throughout the run must stay held, and no acknowledged write may be
// lost. A history that porcupine cannot decide fails the test.
//
// Clusters run in testenv's default profile unless a test selects the plain one. The workload logs
// in as the ordinary user; only operator commands and the harness's probes log in as the operator.
//
// The suites for the manual and Compose start nodes as those files specify, because the commands
// are under test.
package e2e
