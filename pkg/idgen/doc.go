// Package idgen implements the deterministic part of ID generation: replicated sequences that issue
// ranges, worker pools, timestamp windows and ID layouts.
//
// # Guarantees
//
// A Sequence issues each number at most once per generation, because it only moves in the direction
// of its step. A new generation starts when a cycling sequence wraps. Range sizes are computed as
// (max − next) / step in unsigned arithmetic, never from the end of the range, so they cannot
// overflow at either end of int64. A Table assigns every sequence a unique 24-bit ID, so a sequence
// that is deleted and recreated produces different UUIDs.
//
// A gapless (dense) sequence reserves each number for one session at a time until a session
// confirms it. Returned numbers are reissued first, in sequence order. A sequence restored from a
// backup issues no integer IDs until it is advanced. A cycling sequence issues no UUIDs. All
// version 7 UUIDs share one counter that runs from 1 to 2^58 − 1.
//
// Pools lease worker IDs for time ranges. A grant is a Rectangle: one worker × the milliseconds
// [lo, hi). Each rectangle starts at or after its worker's floor and raises the floor to its end.
// The rectangles of a worker are therefore disjoint regardless of clock errors, expired leases,
// late requests or process pauses, and a holder that stays within its rectangles cannot generate a
// duplicate ID. Clocks only determine how closely the timestamps match real time, and Clock limits
// how far they may jump ahead. Stamps reserves windows of strictly increasing timestamps, which the
// leader's Oracle issues from memory.
//
// The layouts are injective. Different (number, domain, sequence ID) tuples never produce the same
// V8, and different (number, domain) pairs never produce the same V7, regardless of the time. The
// same holds for the (time, worker, step) of a Snowflake or Int53, and for the encodings of an
// integer ID. V8, Base32 and Base62 preserve the order of positive numbers.
//
// Parsers are strict. Their errors distinguish input that is too long or too short, an invalid
// character, a checksum mismatch, an unexpected version and a value out of range. A time that a
// layout cannot represent causes ErrTimeOverflow.
//
// # Requirements
//
// Only one goroutine may modify a Table. The caller supplies the cluster's 16-bit domain and must
// ensure that no two clusters share it, including a cluster and its restored copy. A range must be
// used only for the Purpose it was allocated for.
//
// The cluster time passed to Pools, Clock and Stamps must be non-negative and must never decrease.
// The holder of a rectangle must measure elapsed time from when it sent the request, and must not
// use timestamps at or after hi.
//
// # Errors
//
// Match errors with errors.Is. Their texts may change between releases.
//
// # Copies
//
// Table.Copy and Pools.Copy run in O(1) time, because both types are copy-on-write B-trees of
// immutable records. Any goroutine may read a copy while the original is being modified.
//
// # References
//
//   - UUID versions 7 and 8: RFC 9562, sections 5.7 and 5.8.
//   - CRC-14/GSM: 3GPP TS 05.03, as listed in the catalogue of parametrised CRC algorithms.
//   - Base 32 and its check symbol: D. Crockford.
//   - Sealed UUIDs: FF1 from NIST SP 800-38G; see package ff1.
//   - Snowflake: the layout published by Twitter in 2010, with 2025 as the epoch.
//   - Issuing timestamps from memory below a replicated bound: D. Peng and F. Dabek, "Large-scale
//     Incremental Processing Using Distributed Transactions and Notifications" (OSDI 2010), section
//     2.3.
package idgen
