// Package crash copies the directory of a running program as a crash would leave it.
package crash
