// Package verb describes every request type of the protocol, with one static row per verb.
//
// Subscriptions, permissions, metric labels, pass-through HTTP routes with their OpenAPI entries,
// and the subject table in docs/protocol.md derive from the rows. The package imports only api/, so
// both clients and servers can use it.
//
// # Add a verb
//
// lock.unmark is a small example. A read skips steps 3 and 4.
//
//  1. api/coordd/v1/coordd.proto: add the request and reply messages, and run `make generate`.
//  2. table.go: add a row.
//  3. internal/machine/kinds.go: add a kind and its row. If a release has shipped the current
//     CommandVersion, raise that constant and give the row the new version, so that the leader
//     rejects the command until the upgrade is finished.
//  4. The primitive's file in internal/machine, such as marks.go: add the body type, its codec and
//     the apply function. New state also needs a snapshot format (see CONTRIBUTING.md). Add an
//     operation to internal/machine/scaling.
//  5. The primitive's file in internal/service/handler: bind the row with bindCommand or bindRead.
//  6. The primitive's file in pkg/client: add the method.
//  7. The parent command's file in internal/cli, such as lock.go: add and register the subcommand,
//     with an example and argument completion.
//
// Then describe the request and reply fields in docs/protocol.md, run `make generate` again for the
// reference tables, and run `make test`. Tests fail if a verb lacks a handler, a Route or a Doc, or
// if a kind's row is incomplete.
package verb
