// Package rolling explains the requests that fail during an upgrade, because the leader still runs an
// older release or the cluster still uses that release's formats.
package rolling
