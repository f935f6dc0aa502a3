// Package usage exports, as Prometheus metrics, how close the namespaces are to their quotas, how
// close the process is to its memory limit, and which users are idle.
package usage
