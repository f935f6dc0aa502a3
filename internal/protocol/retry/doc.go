// Package retry gives each error its class, and each class its backoff. The Go client, the command
// line and the HTTP gateway share these rules. clients/testdata/errors.json has the same table for
// the Python and JavaScript clients.
package retry
