// Package statehash decides where members hash their state, and what a set of hashes proves. It is
// pure.
package statehash
