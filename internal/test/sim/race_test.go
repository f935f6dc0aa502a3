//go:build race

package sim

// A simulation runs in one goroutine, so a few concurrent seeds show the race detector all there is.
func init() { *flagSeeds, *flagSame = 4, 1 }
