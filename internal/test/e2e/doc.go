// Package e2e holds the runs with real processes: three or five `coordd serve`, clients, and faults. They have
// build tags and make targets of their own (test-e2e, test-disk, test-net), because they take minutes, and the disk
// and network runs need root.
//
// All runs have one harness: cluster starts nodes, asks them and breaks them; workload has clients at work meanwhile, and checks what they
// saw. What a run shows: the history of each lock is linearizable (porcupine), each fence and each ID is given once, what is held through the
// run stays held, and nothing acknowledged is lost.
package e2e
