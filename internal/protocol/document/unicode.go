package document

import (
	"bytes"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// ValidUnicode reports whether JSON is valid UTF-8 without escaped unpaired surrogates.
// encoding/json replaces both with U+FFFD, so distinct names could decode to the same string.
func ValidUnicode(doc []byte) bool {
	if !utf8.Valid(doc) {
		return false
	}
	for {
		i := bytes.IndexByte(doc, '\\')
		if i < 0 {
			return true
		}
		doc = doc[i:]
		size := min(2, len(doc))
		if r := escapedRune(doc); utf16.IsSurrogate(r) {
			if utf16.DecodeRune(r, escapedRune(doc[escapeSize:])) == utf8.RuneError {
				return false
			}
			size = 2 * escapeSize
		}
		doc = doc[size:]
	}
}

const escapeSize = len(`\uXXXX`)

// escapedRune returns the code unit of the \uXXXX escape at the start of doc, or 0 if there is
// none.
func escapedRune(doc []byte) rune {
	if len(doc) < escapeSize || !bytes.HasPrefix(doc, []byte(`\u`)) {
		return 0
	}
	n, _ := strconv.ParseUint(string(doc[2:escapeSize]), 16, 16) // 0 if malformed
	return rune(n)
}
