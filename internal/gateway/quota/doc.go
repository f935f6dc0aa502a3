// Package quota sets a quota for the HTTP API and the command line, and warns about a limit that is
// probably a mistake. The check reads the usage after the change, so it works with every leader that
// has quotas.
package quota
