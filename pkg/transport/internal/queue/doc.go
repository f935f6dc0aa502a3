// Package queue provides the bounded send queue of a transport connection. Many producers push
// without blocking, and one consumer drains the queue in batches.
package queue
