// Package subjects builds the NATS subjects of coordd's protocol and validates the names in them.
// docs/protocol.md describes the messages on each subject.
//
// A cluster may prepend a prefix to every subject (--subject-prefix).
package subjects
