// Package certlogin determines the names that a client certificate proves.
//
// A name is a URI, or "dns:" followed by a host name. Only a member CA can issue a coordd:// name,
// and only a client CA can issue any other name.
package certlogin
