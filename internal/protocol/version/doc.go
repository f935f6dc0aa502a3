// Package version numbers the releases and their formats.
//
// A version is the highest command format of a release. The same numbers describe a log entry, the
// replicated state, a member's program, and the version limit, which is the highest format that a
// cluster may write.
//
// A rule compares a version with the constant of the release that introduced the rule, such as
// [V050]. Such a constant never changes, so stored data keeps its meaning. [Current] changes with each
// release, and only the codecs' upper bounds and the finish of an upgrade may use it.
//
// CONTRIBUTING.md has the steps that start a release.
package version
