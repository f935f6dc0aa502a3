// Package natsconn connects to NATS: it parses and redacts server URLs, loads credentials, dials,
// and reports for each server why a connection failed. It also parses the host names and
// comma-separated lists that addresses are written in.
//
// Credential files are read again for each connection, so that operators can rotate them.
package natsconn
