// Package released lists the published versions of coordd, and gives tests their files and binaries
// from git history.
//
// The file releases.txt has one line for each release, oldest first: the version and its commit. The
// Makefile reads the same file.
package released
