package main

import (
	"bytes"
	"encoding/binary"
	"log"
	"runtime"
	"runtime/coverage"
)

// Sizes in the counter format of the Go distribution's package internal/coverage.
const (
	fileHeaderBytes    = 32
	segmentHeaderBytes = 16
)

var counterData bytes.Buffer

// executedBlocks returns the number of basic blocks that run executes in the instrumented packages.
func executedBlocks(run func()) (blocks uint64) {
	if err := coverage.ClearCounters(); err != nil {
		log.Fatalf("failed to clear the coverage counters: %v; run TestScaling, which builds the program with them", err)
	}
	run()
	counterData.Reset()
	if err := coverage.WriteCounters(&counterData); err != nil {
		log.Fatalf("failed to read the coverage counters: %v", err)
	}
	segment := counterData.Bytes()[fileHeaderBytes:]
	functions := binary.LittleEndian.Uint64(segment)
	tableBytes := binary.LittleEndian.Uint32(segment[8:]) + binary.LittleEndian.Uint32(segment[12:])
	data := segment[segmentHeaderBytes+(tableBytes+3)&^3:]
	next := func() uint64 {
		value, n := binary.Uvarint(data)
		data = data[n:]
		return value
	}
	for range functions {
		counters := next()
		next() // package
		next() // function
		for range counters {
			blocks += next()
		}
	}
	if !bytes.HasPrefix(data, counterData.Bytes()[:4]) {
		log.Fatal("the coverage counters do not end at the footer; adapt executedBlocks to this version of Go")
	}
	return blocks
}

// allocatedBytes returns the bytes that run allocates. They reveal a copy, which is a single block.
func allocatedBytes(run func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	run()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}
