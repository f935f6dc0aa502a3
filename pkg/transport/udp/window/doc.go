// Package window implements an anti-replay window over the last 1,024 sequence numbers (RFC 4303,
// section 3.4.3 and appendix A2), stored as a ring of words (RFC 6479).
package window
