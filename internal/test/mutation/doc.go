// Package mutation disables the product's safety checks, one at a time, to prove that the
// simulator, the explorer or a test detects the loss of each.
//
// A mutant is the product without one safety check. The directory patches has one file per product
// package, such as pkg-raft.patch for pkg/raft. A header describes each mutant, and the hunks below
// the header put a switch beside the check:
//
//	mutant:    commit-own-term
//	rule:      raft 2
//	effect:    a leader commits entries of earlier terms by counting replicas
//	simulator: seed 4
//	test:      pkg/raft.TestFigure8
//	--- a/pkg/raft/commit.go
//	+++ b/pkg/raft/commit.go
//	@@ -21,1 +21,1 @@
//	-	if c.log.term(index) == c.hard.Term {
//	+	if c.log.term(index) == c.hard.Term || mutation.Active("commit-own-term") {
//
// The fields are:
//
//   - rule: the design rule that requires the check. "raft N" is rule N of docs/internals/raft.md.
//   - effect: what the code does without the check.
//   - simulator: "seed N" if that seed kills the mutant, "reached" if the simulator runs the code
//     but no known seed kills the mutant, or "not reached".
//   - explorer: "seed N" if that seed of the Raft explorer kills the mutant. The field is optional.
//   - test: a test that kills the mutant, as package.TestName or package.TestName/subtest. The
//     field may repeat, and is optional if there is a seed.
//
// Mutants that change the same line stack their headers above shared hunks. A mutant with hunks in
// several packages has its header in one file; in the others a comment line (#) precedes its hunks.
// Hunks are located by their code in the unpatched file: comments are ignored, and line numbers may
// be approximate.
//
// [Overlay] applies all hunks to copies of the sources, and `go build -overlay` compiles the copies
// into one binary. COORDD_MUTANT=commit-own-term then activates that mutant. The product itself
// does not import this package, and this package must not import the product.
//
// The command in the directory run checks that every mutant is killed.
package mutation
