// Package backup saves, copies, lists and rotates snapshot files with bounded memory.
//
// A file gets its final name only after verification. Rotation never deletes the newest intact
// backup of any cluster. That rule needs neither file locks nor correct clocks: all runs order the
// backups of a cluster in the same way, and no run deletes the newest one that the run has listed.
package backup
