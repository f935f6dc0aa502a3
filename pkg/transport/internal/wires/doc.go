// Package wires supports tests of socket-based transports. The package provides partitionable links
// between members, and a conformance suite harness built on these links.
package wires
