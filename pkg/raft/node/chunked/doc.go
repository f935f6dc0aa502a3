// Package chunked replicates values of any length, including values whose length is not known in
// advance.
//
// [Wrap] puts a [Machine] in front of a state machine. [Machine.Propose] reads a value from an
// io.Reader and splits the value into log entries. The wrapped state machine receives the whole
// value as one command, at the index of the last entry, and receives the earlier entries as no-ops.
// A value is therefore applied completely or not at all. Other commands can commit in between.
//
// Every member keeps unfinished values in memory and in its snapshots. The members drop them at a
// new term, so the caller retries from the start after [ErrInterrupted]. On busy machines, raise
// Config.ElectionTimeoutMin to avoid needless elections. A value whose reader has stalled for a
// minute is interrupted if another value needs the memory. Applying a value copies it once.
//
// Commands from Node.Propose pass through unchanged, unless they start with "\xffchunked\x01".
// Existing logs and snapshots stay readable. Wrap the state machine on all members before the first
// call of Machine.Propose; until then, the Machine changes neither entries nor snapshots. Also wrap
// the state machine for a replay, a restore or a recovery.
package chunked
