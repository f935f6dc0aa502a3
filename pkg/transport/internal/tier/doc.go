// Package tier lets this module's tests skip the real-time parts of the conformance suite. The
// package is internal so that transporttest.Run always runs the full suite for other modules.
package tier
