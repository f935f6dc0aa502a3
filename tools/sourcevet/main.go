// Command sourcevet runs the analyzers of go vet on source code. go vet first compiles all
// dependencies, which takes minutes for a platform whose packages are not in the build cache.
package main

import (
	"slices"

	"golang.org/x/tools/go/analysis"
	"golang.org/x/tools/go/analysis/multichecker"
	"golang.org/x/tools/go/analysis/suite/vet"
)

// newer lists the analyzers that the go vet of Go 1.27 does not have.
var newer = []string{"scannererr", "sqlrowserr"}

func main() {
	isNewer := func(a *analysis.Analyzer) bool { return slices.Contains(newer, a.Name) }
	multichecker.Main(slices.DeleteFunc(vet.Suite, isNewer)...)
}
