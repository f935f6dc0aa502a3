//go:build unix

// Testcluster runs a cluster for the tests of the Python and JavaScript clients, in the profile that
// $COORDD_TEST_PROFILE names.
//
//	testcluster -coordd BINARY -dir DIR [-nodes N] [-ports N] [-profile NAME] [-- SERVE-FLAG...]
//
// Once all nodes are ready, testcluster prints their addresses and the profile as one line of JSON.
// It restarts nodes that exit, and kills them on SIGTERM, on SIGINT, or when its input is closed.
// With -nodes 0, testcluster creates only the profile, for tests with scripted nodes.
// -ports reserves ports for the test's own servers until testcluster exits.
package main
