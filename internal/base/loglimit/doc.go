// Package loglimit limits the log lines that retries or remote clients can trigger. It reads no
// clock and acquires no lock: the caller passes the time and serializes the calls.
package loglimit
