// Package callopt carries the private options with which the command line and the HTTP gateway
// control the Go client. A context holds the options, which keeps them out of the public API.
package callopt
