package machine

import (
	"bytes"
	"unicode"
	"unicode/utf8"
)

// Limits of a substring search.
const (
	// MaxSearchBytes limits the search text.
	MaxSearchBytes = 256
	// MaxSearchedNames limits the names that one request examines.
	MaxSearchedNames = 200_000
	// MaxSearchedBytes limits the total length of those names.
	MaxSearchedBytes = 16 << 20
)

// Search is a case-insensitive substring search that counts its work. A nil Search matches
// everything and is never exhausted. A Search serves one request and is not safe for concurrent
// use.
type Search struct {
	text, buffer []byte
	names, bytes int // examined so far
}

// NewSearch returns a search for text, or nil if text is empty.
func NewSearch(text string) *Search {
	if text == "" {
		return nil
	}
	return &Search{text: appendFolded(nil, text)}
}

// Matches reports whether name contains the search text.
func (s *Search) Matches(name string) bool {
	if s == nil {
		return true
	}
	s.names++
	s.bytes += len(name)
	s.buffer = appendFolded(s.buffer[:0], name)
	return bytes.Contains(s.buffer, s.text)
}

// Exhausted reports whether the search has reached a limit. The caller then returns its results
// with a token that resumes after the last name that it examined.
func (s *Search) Exhausted() bool {
	return s != nil && (s.names >= MaxSearchedNames || s.bytes >= MaxSearchedBytes)
}

// appendFolded appends text in lower case. Converting to upper case first unifies letters that have
// two lower-case forms, such as σ and ς.
func appendFolded(b []byte, text string) []byte {
	for _, r := range text {
		switch {
		case r >= utf8.RuneSelf:
			b = utf8.AppendRune(b, unicode.ToLower(unicode.ToUpper(r)))
		case 'A' <= r && r <= 'Z':
			b = append(b, byte(r)+'a'-'A')
		default:
			b = append(b, byte(r))
		}
	}
	return b
}
