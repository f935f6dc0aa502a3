// Package ports finds free loopback ports for nodes that are about to start, and may restart later.
//
// A port that the kernel picks (port 0) lies in the ephemeral range, so once it is released, any
// outgoing connection may take it and prevent the node from starting. This package uses ports below
// that range, which starts at 32768 on Linux and 49152 elsewhere. Each process claims blocks of
// ports, so that concurrent processes never get the same port.
package ports
