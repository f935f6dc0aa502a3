package http

import (
	"fmt"
	"strconv"
)

// VersionPolicy selects the HTTP versions that an outgoing connection may use besides
// Config.Version. TLS negotiates the highest permitted version that the server supports. A
// connection without TLS cannot negotiate, and uses the lowest permitted version.
type VersionPolicy string

// Version policies.
const (
	// VersionExact permits only Config.Version.
	VersionExact VersionPolicy = "exact"
	// VersionOrLower also permits lower versions.
	VersionOrLower VersionPolicy = "or-lower"
	// VersionOrHigher also permits higher versions, including HTTP/3 from a Config.RoundTripper.
	VersionOrHigher VersionPolicy = "or-higher"
)

func (p VersionPolicy) check() error {
	switch p {
	case "", VersionExact, VersionOrLower, VersionOrHigher:
		return nil
	}
	return fmt.Errorf("http: invalid Config.VersionPolicy %q: must be one of exact, or-lower, or-higher", string(p))
}

// permits reports whether an outgoing connection may use the given major HTTP version.
func (c *carrier) permits(major int) bool {
	version := Version(strconv.Itoa(major))
	switch {
	case c.version == Auto, version == c.version:
		return true
	case version < c.version:
		return c.policy == VersionOrLower
	}
	return c.policy == VersionOrHigher
}

// permitted describes the permitted versions for an error message.
func (c *carrier) permitted() string {
	switch c.policy {
	case VersionOrLower:
		return string(c.version) + " or lower"
	case VersionOrHigher:
		return string(c.version) + " or higher"
	}
	return string(c.version)
}
