//go:build unix

// Package natstest connects to NATS in a [testenv.Profile]. It is separate from testenv, because
// users of the Raft library import testenv through transporttest, and do not depend on NATS.
package natstest
