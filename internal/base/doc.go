// Package base groups the helpers that know nothing about coordination. Any package may import them,
// and they import only each other. The Go client and the Raft library both link them, so they must
// not depend on NATS or Badger.
package base
