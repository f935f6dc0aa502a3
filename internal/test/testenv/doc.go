// Package testenv is the environment that tests share: [Eventually] waits for a condition, [Binary]
// builds coordd, and [Start] runs a process.
//
// [Member] and [Cluster] are the one harness for real `coordd serve` processes. [StartCluster] runs
// them in a [Profile], which is by default the one that users deploy.
//
// The package imports nothing of the product but internal/ports and pkg/transport/credentials, so
// the tests of the other packages can use it. The in-process cluster is in the subpackage inproc.
package testenv
