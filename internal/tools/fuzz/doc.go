// Command fuzz runs all fuzz targets of the module, several at a time, and prints the statistics of
// each. Run it in the module root:
//
//	go run ./internal/tools/fuzz [-time 20s] [-jobs 2] [-run REGEXP]
//
// It exits with 1 if a target fails. The failing input is saved in the package's testdata/fuzz,
// where ordinary test runs pick it up. Interesting inputs stay in Go's cache, as with go test
// -fuzz.
package main
