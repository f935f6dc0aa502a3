// Package sdnotify implements the sd_notify(3) protocol. A service reports its state to systemd, or
// to any other manager that sets $NOTIFY_SOCKET, by sending a datagram of NAME=value lines to a
// Unix socket.
//
// If $NOTIFY_SOCKET is not set, all messages are dropped. A manager that does not read its socket
// never blocks the service indefinitely.
package sdnotify
