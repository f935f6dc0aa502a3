package files

import (
	"bytes"
	"encoding/binary"
	"unicode/utf16"
)

// DecodeText converts UTF-16 text to UTF-8, and strips any byte order mark.
func DecodeText(text []byte) []byte {
	order := binary.ByteOrder(binary.LittleEndian)
	switch {
	case bytes.HasPrefix(text, []byte{0xFE, 0xFF}):
		order = binary.BigEndian
		fallthrough
	case bytes.HasPrefix(text, []byte{0xFF, 0xFE}):
		var wide []uint16
		for rest := text[2:]; len(rest) > 1; rest = rest[2:] {
			wide = append(wide, order.Uint16(rest))
		}
		return []byte(string(utf16.Decode(wide)))
	}
	return bytes.TrimPrefix(text, []byte("\uFEFF"))
}
