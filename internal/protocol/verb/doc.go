// Package verb describes every request type of the protocol, with one static row per verb.
//
// Subscriptions, permissions, metric labels, pass-through HTTP routes with their OpenAPI entries,
// and the subject table in docs/protocol.md derive from the rows. To add a verb, add one row to
// table.go, bind a handler to the row in the service, and run `make generate`.
//
// The package imports only api/, so both clients and servers can use it.
package verb
