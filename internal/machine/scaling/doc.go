// Scaling checks that the work of a command does not grow with the size of the state. It runs every
// kind of command against each dimension of the state at 1, 10 and 100 times a base size, prints the
// work per changed or returned item, and fails if that work grows faster than a logarithm.
//
// The program reads its own coverage counters, which a test binary cannot do. TestScaling builds and
// runs it:
//
//	go test -v ./internal/machine/scaling
package main
