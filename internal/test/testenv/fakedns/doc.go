// Package fakedns replaces the default resolver with an in-process name server.
package fakedns
