//go:build !unix

package tcp

import "net"

// tryWriterOf has all writes made by the links' goroutines.
func tryWriterOf(net.Conn) tryWriter { return nil }

// setTTL does nothing where the option has another name: packets have the system's default.
func setTTL(uintptr, int) {}
