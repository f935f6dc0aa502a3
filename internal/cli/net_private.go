package cli

import "strings"

// A node reports the error of a link as text, so these functions match the text of a net.DNSError.

func isUnknownHost(reason string) bool { return strings.Contains(reason, "no such host") }

func isFailedLookup(reason string) bool { return strings.Contains(reason, "lookup ") }
