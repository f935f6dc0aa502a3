// Package admit decides which requests a node serves under overload.
//
// [PriorityOf] gives each request its priority. limits.go lists the limits in the order in which a
// request passes them, with the message of each. [HTTP] has the pools of the gateway, and [Controller]
// applies the limits of the node that executes the request. The limits that tenants share follow the
// rule of package fair.
//
// The package only decides. Its callers send the rejections, because only they know whether the node
// still leads.
//
// Each mechanism has a mutant in internal/test/mutation that a test kills. bench/README.md has their
// effects under a flood.
package admit
