// Package devcluster runs the local cluster of `coordd dev`: it locks a data directory, assigns
// ports, starts each node as a child process and restarts nodes that exit.
package devcluster
