// Package handler translates protobuf requests into state machine commands and reads, and their
// results into responses. It is independent of NATS and leadership: the service passes it a
// [Request] and implements [Node].
//
// Each primitive has a file, whose init function binds rows of package verb to typed functions:
//
//	bindCommand(verb.LockUnmark, machine.KindLockUnmark, buildUnmark, replyUnmark)
//	bindRead(verb.LockOnce, readOnce)
//
// There is no central list; a test fails if a verb has no handler. Verbs of scope verb.Admin act on
// the Raft node instead of the state machine, and package service binds them.
package handler
