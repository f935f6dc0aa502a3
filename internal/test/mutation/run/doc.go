// Command run activates each mutant in turn and checks that a seed or a test kills it.
//
//	go run ./internal/test/mutation/run                  replay the killers named in the headers
//	go run ./internal/test/mutation/run -only vote       only mutants whose name matches
//	go run ./internal/test/mutation/run -search -record  search seeds from 1 and update the headers
//	go run ./internal/test/mutation/run -engine explorer only the explorer's seeds and mutants
//	go run ./internal/test/mutation/run -list            print a table of the mutants
//	go run ./internal/test/mutation/run -overlay DIR     write the patched sources to DIR
//
// Only a violated invariant or a failed assertion kills a mutant; a crash or a timeout does not.
// Each killer must also pass without the mutant.
//
// The command prints one line per mutant, then `mutants: N killed, M survived`. The exit code is 1
// if a mutant survived and 2 after any other error.
package main
