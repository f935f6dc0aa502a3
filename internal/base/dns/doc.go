// Package dns resolves the names of members. It distinguishes a name that does not exist from a
// lookup that failed, and keeps known members reachable while a name server fails.
package dns
