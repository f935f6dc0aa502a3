// Package ring provides a copy-on-write ring buffer.
//
// A buffer allocates memory only as records arrive. Copying a buffer takes constant time, and later
// writes to the original do not affect the copy.
package ring
