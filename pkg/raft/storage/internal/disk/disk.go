package disk

import "unsafe"

// blockBytes is the file and memory alignment for direct I/O. It is sufficient for any disk.
const blockBytes = 4096

// Aligned allocates a buffer that is aligned for direct I/O.
func Aligned(size int) []byte {
	b := make([]byte, size+blockBytes)
	skip := int(-uintptr(unsafe.Pointer(unsafe.SliceData(b))) & (blockBytes - 1))
	return b[skip : skip+size : skip+size]
}

// MaxBytes limits the settings for disk space, so that their sums and multiples do not overflow.
const MaxBytes int64 = 1 << 50
