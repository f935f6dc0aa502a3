// Package http implements the peer transport over HTTP/1.1 and HTTP/2, either on a dedicated port
// or as a handler in an application's server. The module examples/http3 adds HTTP/3.
//
// # Design
//
// Each connection of package tcp becomes one long-lived POST. The request body carries the
// connecting peer's frames and the response body carries the replies, for as long as the members
// stay connected. Package tcp provides the handshake, admission, queues, pings, request
// deduplication and snapshot chunk delivery, and all of its options apply. Each POST uses a
// separate connection, even with HTTP/2, so that a heartbeat never waits behind an append and a
// dead connection is never reused.
//
// # Authentication
//
// With Credentials, the TLS certificate identifies the member. Both sides verify the certificate
// against the cluster CA for each POST, regardless of which CAs the application's server or
// RoundTripper trusts. The transport never reads an identity from a header and never follows
// redirects, so a proxy must use TLS passthrough. Without Credentials, any client that reaches the
// handler can impersonate any member.
//
// # Application requirements
//
// The application's server must request a client certificate and present the member's certificate,
// as Credentials.Clients does. Middleware must not buffer or limit bodies, and its ResponseWriter
// must implement Unwrap (see net/http.ResponseController). The handler disables the server's
// ReadTimeout and WriteTimeout for peer requests. Set HTTP2.WriteByteTimeout, because a handler
// cannot interrupt a write to a stalled HTTP/2 connection. Close the transport before calling the
// server's Shutdown, which would otherwise wait for the peer requests.
package http
