// Package http is the peer transport over HTTP/1.1 and HTTP/2, on a port of its own or as a handler on an application's.
//
// # Shape
//
// What is a connection in package tcp is a POST here: the caller's frames are the body of the request, the answers that
// of the response, and both flow for as long as the members are in touch. Handshake, admission, queues, pings, requests
// with their journal and the chunks of snapshots are package tcp's, with all its options. Each POST has a connection of
// its own, in HTTP/2 too, so that no heartbeat waits behind an append and a dead connection is never used again.
//
// # Who is who
//
// With Credentials a member is who the certificate of the TLS connection says. That is checked against the cluster's
// authority for each POST, on both sides, whatever the application's server or RoundTripper believes. No header is read
// for it, and no redirect is followed. So a proxy has to pass TLS through. Without Credentials whoever reaches the
// handler can claim to be any member.
//
// # What it asks of an application
//
// Its server asks callers for a certificate and shows the member's, as with Credentials.Clients. Middleware in front of
// the handler neither buffers nor limits bodies, and its ResponseWriter has Unwrap (see net/http.ResponseController). The
// server's ReadTimeout and WriteTimeout are lifted for these requests. HTTP2.WriteByteTimeout should be set, since a handler
// can't end a write to a connection of HTTP/2 that takes nothing. The transport is closed before the server's
// Shutdown, which would wait for them.
package http
