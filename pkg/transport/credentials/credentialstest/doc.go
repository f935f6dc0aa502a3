// Package credentialstest creates certificates for tests that use TLS: a cluster CA, and member
// credential files in temporary directories.
package credentialstest
