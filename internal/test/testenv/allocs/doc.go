// Package allocs checks that a short input cannot make a decoder allocate much memory. A decoder must
// validate each length in its input before it allocates.
package allocs
