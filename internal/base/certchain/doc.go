// Package certchain summarizes verified certificate chains, each of which leads from a leaf to a
// trusted CA.
package certchain
