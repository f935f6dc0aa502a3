// Package clitest has the helpers that the tests of the command line and its subpackages share.
package clitest
