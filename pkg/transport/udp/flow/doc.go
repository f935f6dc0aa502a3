// Package flow implements the reliable messaging protocol that the UDP transport runs on top of its
// encryption layer. A Conn converts messages to packets and back. The package is pure: callers pass
// in the time, and it uses no clock, randomness or goroutines. The same code therefore runs in the
// daemon, in tests and in simulators.
//
// # Messages
//
// A Conn has two lanes. Control messages are small and are delivered on arrival, regardless of
// gaps; only a backlog of other control messages can delay them. Bulk messages are delivered in the
// order in which they were pushed. Each message is delivered exactly once, as long as both
// endpoints are running and some packets get through.
//
// A message of up to 1,120 bytes (Unit) is never fragmented, and shares a packet with as many
// others as fit. A larger message is split into units of that size, several per packet if the path
// MTU allows. A lost packet is never resent; its contents are retransmitted in new packets (RFC
// 9002, section 2).
//
// # Packets
//
// A packet is a sequence of frames. The packet number is carried separately, as the cipher's
// counter. A frame consists of its kind and varints (as in package encoding/binary, in their
// shortest form):
//
//	padding   0, extends to the end of the packet
//	ping      1, only elicits an acknowledgment
//	ack       2, highest number, length of the contiguous run below it,
//	          bitmap of the 64 numbers below the gap, delay in µs
//	control   3, sequence number, length, message
//	bulk      4, sequence number, length, message
//	fragment  5, sequence number of a bulk message, total length, first unit, length, units
//
// # Loss and congestion
//
// Acknowledgments are selective. RTT estimation, loss detection (three later packets or 9/8 of the
// RTT), probe timeouts, slow start and congestion avoidance follow RFC 9002 and its appendices; the
// congestion window is that of RFC 5681 and RFC 6582. The package deviates in three ways.
// Acknowledgments are delayed by at most 5 ms, because it targets low-latency networks. Control
// messages bypass the congestion window, because they are few and leadership depends on them. Two
// consecutive probe timeouts count as persistent congestion.
//
// Path MTU discovery probes the larger sizes in order, using padding packets whose loss does not
// signal congestion (RFC 8899, sections 4 and 5). After three consecutive probe timeouts, the Conn
// falls back to the first size.
//
// # Limits
//
// A Conn buffers at most 256 outgoing bulk messages totaling MaxWaiting bytes, and MaxHeld bytes of
// incoming messages that cannot be delivered yet. A packet that would exceed the receive limit is
// not acknowledged.
package flow
