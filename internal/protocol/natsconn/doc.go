// Package natsconn connects to NATS: it parses and redacts server URLs, loads credentials, dials,
// and reports for each server why a connection failed. It also parses host names and
// comma-separated address lists.
//
// Credential files are reread for each connection, so that operators can rotate them.
package natsconn
