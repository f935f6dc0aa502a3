// Package idset is an exact set of numbers in memory that processes share: what the run that looks for IDs given out twice
// is decided by.
//
// It promises: of all who add a number, in whatever process, exactly one is told that it is new; a number that was added is
// in the set whatever becomes of the process that added it, kill -9 included (the memory is a file that all map, and an
// addition is one atomic step); a set is found again by the next run. It does not promise to outlive the machine.
//
// Numbers go from 0 to 2^63−1. Neighbours cost one bit each, whichever part of that they are in: the file has pages of 4,096
// numbers, which a table of page numbers finds; a page belongs to the slot of the table in which its number stands, so that one
// compare-and-swap both finds room and takes it, and nothing has to be put right after a process that was killed in
// the middle. Eight pages in a row are beside each other, as one page of the machine's.
//
// It asks of its caller: a set that is large enough (it says ErrFull, and adds nothing, when it is not), and a cursor for
// each goroutine.
package idset
