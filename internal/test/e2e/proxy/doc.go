// Package proxy has a proxy for TCP and one for UDP that break what they carry, for the runs over a real network: they stand
// between the nodes, and between nodes and clients, where the kernel can't lose, delay or damage bytes by itself.
//
// A fault is in effect from Set until the next Set, for connections that exist and for new ones. What a fault does to a
// stream happens chunk by chunk (what one read returned, up to 16 KiB), so it may hit the middle of a frame or its edge.
// A stream that lost bytes without its ends being told would never do so under TCP: connections that dropped some are
// reset when the fault ends, unless they were to be damaged.
//
// Datagrams are lost, repeated, changed and overtaken, each by odds of its own, in either direction.
//
// The caller closes a proxy; that ends all that it carries.
package proxy
