// Package badgerlog stores a member's Raft log on disk. A write-ahead log (WAL) makes entries and
// hard state durable, Badger v4 serves reads, and a small hard-state file records what the member
// has acknowledged. File names and exported names call the WAL "journal" and the hard-state file
// "sidecar". A mark (raft.Mark) is a log position: term, index and chain hash.
//
// # Directory layout
//
//	LOCK      flock held by the owning process; contains its PID
//	sidecar   hard-state file: two 4 KiB slots, written alternately
//	journal   WAL: a 16 MiB ring of blocks, zero-filled before first use
//	ballast   preallocated space that is freed when the disk is full
//	badger/   Badger's files, and no others
//
// While the member is in recovery, before-repair/ holds a copy of the damaged log.
//
// A directory receives a unique incarnation when it is created, and belongs permanently to one
// member of one cluster.
//
// # Write path
//
// One WAL write makes a batch durable. The write uses O_DIRECT and O_DSYNC if the file system
// supports them, and is followed by a sync otherwise. It contains the entries, each with a CRC-32C
// and the hash link to its predecessor (storage.AppendLink), and the record: the resulting hard
// state and log bounds. Writes are sequential, and each references the previous write by number and
// checksum. A readable write therefore proves that all earlier writes were durable, and a torn
// write is discarded as a whole.
//
// The drainer copies WAL writes to Badger in synced background transactions, every 500 ms or as
// soon as they fill a transaction or half of the WAL; see also Options.Deferrable. Entries with 120
// bytes of data or more go to Badger's value log, and their record follows in a second transaction.
// Until the record commits and Badger's directory is synced, the WAL blocks are not reused and reads
// are served from memory.
//
// Truncation is logical: the record's last index is authoritative, and keys above it are garbage
// that later entries overwrite or the next Open deletes. A batch that exceeds Badger's transaction
// limit is split into self-contained parts, with the hard state in the first. A crash between parts
// leaves a shorter log, never an incorrect one.
//
// Each WAL write carries the same fields as a slot of the hard-state file: term, vote, promise and
// the mark of the previous batch. Writes and slots are numbered from one counter, and the highest
// number wins. A batch that changes the term, vote or promise writes its slot to the hard-state
// file concurrently and waits for both writes, so that one bad block cannot make a member vote
// twice.
//
// The mark deliberately lags by one batch. If the slot for batch k held the mark of batch k, a
// member that crashed between the two writes would conclude that it had lost acknowledged entries,
// and no member could campaign after a cluster-wide power failure. The mark of batch k is written
// with the next batch. It is written to the hard-state file after 5 ms without a batch, every 25
// ms under load, and on Close. A truncating batch carries the lower of the two marks.
//
// Batches proceed while that mark write is in flight, with two exceptions. A batch's own slot waits
// for the mark write, so that a crash cannot tear both slots. A batch is also not acknowledged
// while the mark write covers a batch older than 50 ms. If the next mark is due while the file is
// still busy, an empty WAL write carries it.
//
// A batch with a Base replaces the log with a snapshot. It is an ordinary write whose record has a
// new base and first index, so all keys outside the new bounds immediately become garbage. Append
// waits until Badger has stored this batch, because the replaced data is deleted next. Compact
// queues only a record with the new base, after all pending WAL writes, and does not touch the
// hard-state file. The record stores the cluster ID as of the base, because the configuration entry
// may have been compacted.
//
// Badger runs without table compactions, so it deletes no entry. A background sweeper deletes the
// tables and value log files that hold nothing within the record's bounds, for which it briefly
// closes Badger (docs/internals/decisions.md, decision 0003). Correctness does not depend on the
// sweeper's progress.
//
// A batch that changes only the commit index is kept in memory and persisted with the next batch or
// on Close.
//
// # Recovery
//
// Badger cannot distinguish a torn tail from corruption: one flipped byte in its own WAL silently
// drops all later data from the file. Before it opens Badger or writes anything, Open therefore
// reads Badger's files itself, adds the WAL writes that they lack, verifies the log's bounds,
// checksums and hash chain, and compares the result with the hard-state file and the WAL:
//
//   - The WAL ends at the last write without a successor. If a later write is readable but the next
//     one is not, the WAL is corrupt, and the member enters recovery until it reaches the latest
//     write.
//   - Open rejects a WAL that is missing, truncated, from another directory or older than Badger's
//     data, because its contents are unknown. If the hard-state file records a clean shutdown, Open
//     recreates the WAL instead.
//   - The highest term wins, and within a term a vote wins over no vote. Open rejects two different
//     votes in one term.
//   - If the log ends before the mark, has a different hash at the mark, or has a gap or a broken
//     chain, Open truncates it to its valid prefix. The member is in recovery (State.Recovering)
//     until it reaches the mark again. The mark survives restarts.
//   - The record defines the base and the bounds, and keys outside the bounds are ignored. The
//     first entry must continue the base's hash. If it does not, or is missing, Open truncates the
//     log to its base and the member enters recovery. The snapshot covers the earlier entries.
//   - A base at the mark's position with a different hash cannot be repaired by truncation, so Open
//     returns ErrDiverged. Otherwise, a base at or beyond the mark satisfies the mark.
//   - A corrupt value that the log does not need is ignored. If needed values follow it in the newest
//     value log file, Open adds an empty file, which Badger truncates instead.
//   - After a failed flush, the manifest may list a table that Badger has deleted. Open removes it
//     from the manifest if the log is complete without it.
//   - Open adds a WAL to a directory that predates the WAL. Versions without WAL support then
//     reject the directory.
//   - Open returns a RefusedError with a remedy for a directory of another member or cluster, a log
//     without a hard-state file, an empty log whose hard-state file has a mark, a hard-state file
//     without a readable slot, a log and hard-state file that do not match, an entry that is
//     unreadable in the value log, corruption reported by Badger, and a file that Open must write
//     but cannot.
//   - Open does not create a log in a directory with files of an earlier start, such as a WAL, a
//     ballast file or snapshots in snapshots/.
//
// # Requirements
//
// Close the log after a call to Options.Fatal, or after an Append error other than
// storage.ErrTooLarge, ErrBadBatch or ErrNoSpace. A failed sync is never retried (Rebello et al.,
// "Can Applications Recover from fsync Failures?", 2020), and Badger would serve data whose sync
// failed. ErrNoSpace is returned before the disk is full, because Badger's memory-mapped files
// would then cause SIGBUS. Compact may use half of that reserve. Close does not flush Badger's
// memtable below the reserve.
//
// A log with a base is usable only with a snapshot that covers the base. Keep a snapshot whose
// index is at least State.Base.Last, and persist a received snapshot before appending the batch
// that installs it. Append fails permanently with ErrDiverged if a snapshot's chain hash differs
// from the hash that this log has or had at that position, because one of the two has diverged from
// the cluster.
//
// With the default options, an idle log needs about 30 MiB, and a busy log up to about 60 MiB more.
//
// # References
//
// The options and write pattern are based on power failure and byte corruption tests of Badger
// v4.9. Earlier versions resurrect deleted keys (dgraph-io/badger #2143, #2278, #2310). The
// handling of corrupt logs follows Alagappan et al., "Protocol-Aware Recovery for Consensus-Based
// Storage" (2018). Alternating slots are modeled on file system superblocks, and the ballast file
// comes from CockroachDB.
package badgerlog
