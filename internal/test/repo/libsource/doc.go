// Package libsource reads the source of a linked library, for tests of messages that are hard to
// provoke. Prefer a test that provokes the message.
package libsource
