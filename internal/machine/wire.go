package machine

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// This file has the encoding primitives for commands and snapshots. Each value has exactly one
// encoding, so values can be compared and hashed by their bytes.

var errWire = errors.New("malformed data")

func appendUint(b []byte, v uint64) []byte { return binary.AppendUvarint(b, v) }

// appendInt appends a zigzag varint, which is short for small values of either sign.
func appendInt(b []byte, v int64) []byte { return binary.AppendUvarint(b, uint64(v)<<1^uint64(v>>63)) }

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

func appendString(b []byte, s string) []byte { return append(appendUint(b, uint64(len(s))), s...) }

func appendBytes(b, v []byte) []byte { return append(appendUint(b, uint64(len(v))), v...) }

func appendUints(b []byte, vs []uint64) []byte {
	b = appendUint(b, uint64(len(vs)))
	for _, v := range vs {
		b = appendUint(b, v)
	}
	return b
}

func appendStrings(b []byte, vs []string) []byte {
	b = appendUint(b, uint64(len(vs)))
	for _, v := range vs {
		b = appendString(b, v)
	}
	return b
}

// appendMap appends a map in key order.
func appendMap(b []byte, m map[string]string) []byte {
	b = appendUint(b, uint64(len(m)))
	if len(m) == 0 {
		return b
	}
	keys := make([]string, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	for _, k := range keys {
		b = appendString(appendString(b, k), m[k])
	}
	return b
}

// reader consumes values from the front of data. After the first error it sets err and returns only
// zero values.
type reader struct {
	data    []byte
	err     error
	version byte      // format version of the data
	bodies  *bodyPool // pool for command bodies
	noText  bool      // skip strings and decode only numbers
}

func (r *reader) fail(what string) {
	if r.err == nil {
		r.err = fmt.Errorf("%w: %s", errWire, what)
		r.data = nil
	}
}

func (r *reader) byte() byte {
	if len(r.data) == 0 {
		r.fail("unexpected end of data")
		return 0
	}
	v := r.data[0]
	r.data = r.data[1:]
	return v
}

func (r *reader) uint() uint64 {
	v, n := binary.Uvarint(r.data)
	if n <= 0 {
		r.fail("varint is truncated or overflows")
		return 0
	}
	if n > 1 && r.data[n-1] == 0 {
		r.fail("varint is not minimally encoded")
		return 0
	}
	r.data = r.data[n:]
	return v
}

func (r *reader) int() int64 {
	u := r.uint()
	return int64(u>>1) ^ -int64(u&1)
}

func (r *reader) bool() bool {
	switch r.byte() {
	case 0:
		return false
	case 1:
		return true
	}
	r.fail("boolean is neither 0 nor 1")
	return false
}

// next returns the next n bytes, which alias data.
func (r *reader) next(n uint64) []byte {
	if n > uint64(len(r.data)) {
		r.fail("length exceeds the remaining data")
		return nil
	}
	v := r.data[:n]
	r.data = r.data[n:]
	return v
}

func (r *reader) string() string {
	if b := r.next(r.uint()); !r.noText {
		return string(b)
	}
	return ""
}

// bytes decodes a byte string into a new slice, or nil if it is empty.
func (r *reader) bytes() []byte {
	if v := r.next(r.uint()); len(v) > 0 {
		return slices.Clone(v)
	}
	return nil
}

// count decodes the length of a list whose elements occupy at least one byte each.
func (r *reader) count() uint64 {
	n := r.uint()
	if n > uint64(len(r.data)) {
		r.fail("length exceeds the remaining data")
		return 0
	}
	return n
}

// uints returns nil for an empty list.
func (r *reader) uints() []uint64 {
	n := r.count()
	if n == 0 {
		return nil
	}
	vs := make([]uint64, n)
	for i := range vs {
		vs[i] = r.uint()
	}
	return vs
}

// strings returns nil for an empty list.
func (r *reader) strings() []string {
	n := r.count()
	if n == 0 {
		return nil
	}
	vs := make([]string, n)
	for i := range vs {
		vs[i] = r.string()
	}
	return vs
}

// stringMap returns nil for an empty map.
func (r *reader) stringMap() map[string]string {
	n := r.uint()
	if n > uint64(len(r.data)/2) {
		r.fail("length exceeds the remaining data")
		return nil
	}
	if n == 0 {
		return nil
	}
	m := make(map[string]string, n)
	last := ""
	for i := range n {
		k, v := r.string(), r.string()
		if r.err != nil {
			return nil
		}
		if i > 0 && k <= last {
			r.fail("keys are out of order")
			return nil
		}
		m[k] = v
		last = k
	}
	return m
}

// done returns the first decoding error, or an error if unread data remains.
func (r *reader) done() error {
	if r.err == nil && len(r.data) > 0 {
		r.fail("unexpected trailing data")
	}
	return r.err
}
