// Package memberplan computes the steps that make a cluster's members match a list. It is pure:
// `coordd member apply` and Node.ApplyMembers observe the cluster, run one step, and plan again.
package memberplan
