// Package fair is the one rule by which tenants share a node: a tenant within its fair share is
// served, whatever the others do, and a lone tenant may use everything. A tenant is a namespace.
//
// Pool applies the rule to a capacity, Queue to the time of a goroutine, and Ration to a list of
// limited length. The package is pure, and its types are not safe for concurrent use.
package fair
