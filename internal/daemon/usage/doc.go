// Package usage exports, as Prometheus metrics, how close the namespaces are to their quotas and
// how close the process is to its memory limit.
package usage
