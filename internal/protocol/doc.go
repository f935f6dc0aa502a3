// Package protocol groups the rules on which clients and nodes must agree. The Go client links
// these packages, so they import no server code. A rule that only a node applies belongs to the
// package that applies it.
//
// The Python and JavaScript clients have their own code for some rules. The tables in
// clients/testdata test all three languages.
package protocol
