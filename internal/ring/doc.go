// Package ring remembers the last records of many, for who asks about them later.
//
// What it promises: it grows with use only; a copy is made in no time, and stays what it was while the original goes on.
package ring
