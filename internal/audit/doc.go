// Package audit writes the audit log, which docs/audit.md describes. Recording never blocks: a
// goroutine writes the records from a bounded queue.
package audit
