// Package testenv is the environment that tests share: [Eventually] waits for a condition, [Binary]
// builds coordd, [Start] runs a process and [NewNode] describes a `coordd serve` on free ports.
//
// The package imports nothing of the product but internal/ports, so the tests of every package can
// use it. The in-process cluster is in the subpackage inproc.
package testenv
