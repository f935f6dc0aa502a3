// Package files reads small files (settings, users, secrets, certificates), writes files durably
// and explains file system errors.
//
// [WriteFile], [Replace], [Commit], [Rename] and [MakeDir] return once their result survives a power
// failure. No other product code syncs a directory or reads free space ([FreeBytes]).
//
// Reads are bounded, so that a wrong path such as a backup or a device cannot exhaust memory.
// [Read] consumes a pipe once and keeps its contents, so that a caller may read any input again.
// Text is accepted as editors and Windows save it. The PEM functions report each block that they
// cannot parse, which crypto/tls and crypto/x509 skip silently.
//
// [Explain] adds the cause and the remedy to errors such as wrong ownership, a full disk or a
// missing mount. It inspects only the file system and does not look up user names.
//
// Raft storage and the transports import this package, so it must not depend on NATS.
package files
