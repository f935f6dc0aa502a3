// Package dnstest runs a name server for tests.
package dnstest
