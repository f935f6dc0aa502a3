// Package compat reads COORDD_COMPAT, which selects the behavior of release 0.2.0 where later
// releases contradict it. The Python and JavaScript clients read the same variable.
package compat
