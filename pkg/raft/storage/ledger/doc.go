// Package ledger implements the metadata and recovery rules of a member's on-disk log. It defines
// the storage encodings, selects the latest state from the hard-state file and the WAL, chooses the
// mark and offset of each write, decides which writes to replay, verifies the log, and produces the
// errors that reject a directory. It performs no I/O. Package badgerlog applies its decisions to
// real files and the simulator to simulated files, so the simulator tests the production logic.
//
// Exported names call the WAL "journal" and the hard-state file "sidecar". A mark (raft.Mark) is a
// log position: term, index and chain hash.
//
// To open a directory, call ReadSlots, CheckOwner, CheckJournal and CheckFiles, then ReadRecord or
// NoRecord, then NewReplay. Run a Scan over the entries, and finish with Judge and Ledger.Settle.
// If the hard-state file is missing, call CheckNew, and FirstSlots to initialize a new one. To
// append a batch, call Begin, and then Plan, Ring.Place, Write.Append and Wrote for each part.
// Then call Appended, and write the mark as MarkDue directs.
//
// Package badgerlog explains the purpose of the marks in the slots and why they lag.
package ledger
