// Package fork defines how a member records and reports that its cluster has two histories.
package fork
