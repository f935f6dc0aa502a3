// Package stall limits the wait of a call behind the request of earlier calls. If that request
// fails, the call gets a request of its own, but only the rest of its timeout.
package stall
