//go:build !linux

package usage

func hostMemory() uint64 { return noLimit }
