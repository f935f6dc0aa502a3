// Package synctrace records the system calls that make files durable. A missing sync has no other
// effect that a test can observe without a power failure.
package synctrace
