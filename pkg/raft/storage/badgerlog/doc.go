// Package badgerlog stores a member's log on disk. A write-ahead log (WAL) makes entries and hard
// state durable, Badger v4 serves reads, and a small file, the sidecar, records what the member has
// acknowledged. The WAL's file and the exported names call the WAL "journal".
//
// # The directory
//
//	LOCK      flock of the process that has the directory open, with its process ID inside
//	sidecar   two slots of 4 KiB, written in turn
//	journal   a ring of blocks, 16 MiB, all of which were written before it is used
//	ballast   allocated and never read: space to give back on a full disk
//	badger/   Badger's own files; nothing else belongs there
//
// A directory is made once, with an incarnation of its own, and belongs to one member of one cluster for ever.
//
// # What is written, and when
//
// A batch is durable with one write of the journal: past the page cache where the file system offers that (O_DIRECT with
// O_DSYNC), otherwise a write and a sync. It holds the entries, each with the link that ties it to the one before it
// (storage.AppendLink) and a CRC-32C, and the record: hard state and bounds of the log behind them. Writes come one after the
// other, and each names the one before it by number and checksum. So a write that can be read proves that all before it were
// durable, and one that is torn fails as a whole.
//
// Badger follows in the background: every half second, or as soon as there is enough for one transaction, what the journal has goes
// there, synced. Until that transaction has returned the blocks of its writes are not used again, and readers get its
// entries from memory. Truncation is logical: the record's last index is the truth, keys above it are garbage that
// later entries overwrite and the next Open removes. A batch above Badger's transaction limit is cut into parts, each
// complete in itself and the hard state in the first, so that a crash between two leaves a shorter log and never a wrong one.
//
// Each write says what a slot of the sidecar says, and has its number from the same count: term, vote, promise, and the mark
// (last term, last index, hash) of the batch before it. The latest of them counts, wherever it stands. A batch that changes
// term, vote or promise also writes its slot into the sidecar, at the same time, and waits for both: one bad block must not make
// a member vote twice. The mark lags on purpose: a mark of batch k beside batch k would make a member that crashed between the
// two writes believe that it lost acknowledged entries, and after a power cut of all members nobody could campaign. The mark of k
// follows with the next batch, in the sidecar after 5 ms without one, or 50 ms at the latest, and at Close. A batch that truncates carries the
// smaller of the two marks.
//
// A batch with a Base, a snapshot in the place of the log, is a write like any other: the record then has another base and
// another first index, and every key outside of its bounds is garbage at once, on both sides. Append returns when Badger
// has it, because what it replaces is removed then. Compact stores the record alone, with a base further on, and goes to Badger
// behind all that the journal has; the sidecar has nothing to say of that. The record keeps the cluster ID as of the base,
// because the configuration that says it may be gone.
//
// What lies in front of the base is removed by a goroutine of the log, the sweeper, a few hundred keys at a time, so
// that a batch waits for one such transaction at most; and when the log has come to rest, Badger is told to merge
// its tables (docs/decisions/0003). Nothing depends on how far it came.
//
// A batch that changes nothing but the commit index is remembered and stored with the next one or at Close.
//
// # What Open decides
//
// Badger does not tell a torn tail from damage: one flipped byte in its write-ahead log drops everything behind
// it without an error. So Open first gives Badger what the journal has beyond its record, write by write, then reads the whole
// log and checks bounds, checksums and chain, and compares the result with what sidecar and journal remember:
//
//   - The journal ends where no write follows the last one. Where a later one can be read, though not the next, that was damaged:
//     the member is recovering up to the latest.
//   - A journal that is missing, too short, of another directory or older than what Badger has is refused, since nobody knows
//     what it held; unless the sidecar says that the log was closed in order. Then it is made anew.
//   - Term and vote: the higher term of the two; a vote beats none; two votes in one term: refused.
//   - A log that ends before the mark, or whose entry at the mark's position has another hash, or with a hole or
//     a broken chain, is cut to what is sound and the member is recovering until it has the mark again
//     (State.Recovering). The mark is kept through restarts.
//   - The base is the record's word, and so are the bounds: keys in front of the first entry and behind the last are
//     no entries. The log begins with an entry that continues the base's hash; where it does not, or where that entry
//     is gone, the log is cut down to its base, the member is recovering, and the snapshot has what was before.
//   - A base at the mark's position with another hash can't be cut: refused (ErrDiverged). A base beyond the mark, or
//     at it, is as good as the entries would be.
//   - A directory that was made before there was a journal gets one. From then on a program that knows none refuses it.
//   - Refused with a RefusedError that says what to do: a directory of another member or cluster, a log without
//     its sidecar, an empty log beside a sidecar with a mark, a sidecar without a readable slot, a log and a
//     sidecar that were not made together, damage that Badger reports.
//
// # What it asks of its caller
//
// After an error of Append that is not one of storage.ErrTooLarge, ErrBadBatch and ErrNoSpace, or after a call
// of Options.Fatal, end the process: a failed sync is never tried again (Rebello et al., "Can Applications
// Recover from fsync Failures?", 2020), and Badger shows data whose sync failed. ErrNoSpace comes before the
// disk is full; past it Badger's mapped files would be a SIGBUS. Compact may go into half of that reserve.
// A log with a base is of use only beside a snapshot that reaches it: keep one whose index is at least State.Base.Last,
// and make an install's snapshot durable before its batch. A snapshot whose chain hash is not what this log has, or
// once had, at that position is refused by Append for good (ErrDiverged): one of the two is not what the cluster has. With the options here an idle log needs some
// 25 MiB, and a busy one up to about 60 MiB more.
//
// # Sources
//
// The options and the pattern follow from power cuts and flipped bytes on Badger v4.9; earlier versions bring
// deleted keys back (dgraph-io/badger #2143, #2278, #2310). The protocol-aware handling of damaged logs is after
// Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage" (2018); slots written in turn are what file
// systems do with superblocks; the ballast is CockroachDB's idea.
package badgerlog
