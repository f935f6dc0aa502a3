// Package remedy translates the settings and operations that an error recommends between the Raft
// library's names and the daemon's flags and commands.
//
// The library writes its own errors with the library's names, and the daemon translates them for
// operators. Rejections on the wire keep the daemon's names, because released nodes match and print
// them, so the library translates those texts before it reports them.
package remedy
