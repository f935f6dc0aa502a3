package fenceset

import (
	"strconv"
	"strings"
)

// Digest summarizes a set of fencing tokens, regardless of the order of updates. Different sets have
// equal digests with a probability of 2⁻⁶⁴. The function is part of the protocol: if it changed,
// clients and nodes of different releases would never agree.
type Digest uint64

// None is the digest of the empty set. It also stands for an unknown set, and matches no digest.
const None Digest = 0

// Add adds a token that is not in the set.
func (d *Digest) Add(fence uint64) { *d += mix(fence) }

// Remove removes a token that is in the set.
func (d *Digest) Remove(fence uint64) { *d -= mix(fence) }

// Matches reports whether both digests describe the same set, which is not empty.
func (d Digest) Matches(other Digest) bool { return d != None && d == other }

// mix is the finalizer of SplitMix64. A plain sum would confuse {1, 4} with {2, 3}.
func mix(x uint64) Digest {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return Digest(x ^ x>>31)
}

// Format returns the digests in hexadecimal, separated by commas. It returns "" if all are None.
func Format(digests []Digest) string {
	var text []byte
	known := false
	for _, d := range digests {
		text = strconv.AppendUint(text, uint64(d), 16)
		text = append(text, ',')
		known = known || d != None
	}
	if !known {
		return ""
	}
	return string(text[:len(text)-1])
}

// Parse reverses Format. It returns nil unless text has exactly n valid digests.
func Parse(text string, n int) []Digest {
	if text == "" || strings.Count(text, ",") != n-1 {
		return nil
	}
	digests := make([]Digest, 0, n)
	for field := range strings.SplitSeq(text, ",") {
		d, err := strconv.ParseUint(field, 16, 64)
		if err != nil {
			return nil
		}
		digests = append(digests, Digest(d))
	}
	return digests
}
