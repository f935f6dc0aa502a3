package ff1

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
)

// Limits on the input width.
const (
	// MinBits is the minimum that revision 1 of the standard requires (one million values).
	MinBits = 20
	// MaxBits is the largest width whose halves each fit in a 64-bit word.
	MaxBits = 128
)

// ErrBits is wrapped by New if the width is out of range.
var ErrBits = errors.New("width out of range")

const rounds = 10

// Cipher is a keyed permutation of fixed-width integers. It is safe for concurrent use.
type Cipher struct {
	block       cipher.Block
	left, right int // widths of the halves in bits; left ≤ right
	mac         [aes.BlockSize]byte
	yEnd        int // end offset of the value y in a round's output block
}

// New returns a Cipher for integers of the given width. The key must be 16, 24 or 32 bytes long.
func New(key []byte, bits int) (*Cipher, error) {
	if bits < MinBits || bits > MaxBits {
		return nil, fmt.Errorf("ff1: got %d bits, must be between %d and %d: %w", bits, MinBits, MaxBits, ErrBits)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("ff1: %w", err)
	}
	c := &Cipher{block: block, left: bits / 2, right: bits - bits/2}
	octets := (c.right + 7) / 8
	c.yEnd = 4*((octets+3)/4) + 4
	// Block P of the standard: version, method, addition, radix, rounds, left width, total width
	// and tweak length. It is the first block of every CBC-MAC.
	p := []byte{1, 2, 1, 0, 0, 2, rounds, byte(c.left)}
	p = binary.BigEndian.AppendUint32(p, uint32(bits))
	p = binary.BigEndian.AppendUint32(p, 0)
	block.Encrypt(c.mac[:], p)
	return c, nil
}

// scratch pools block buffers, which would otherwise escape to the heap through cipher.Block on
// every call.
var scratch = sync.Pool{New: func() any { return new([aes.BlockSize]byte) }}

// Encrypt permutes an integer, which is passed and returned as its upper ⌊bits/2⌋ and lower
// ⌈bits/2⌉ bits. Bits beyond these widths are ignored.
func (c *Cipher) Encrypt(left, right uint64) (uint64, uint64) {
	buf := scratch.Get().(*[aes.BlockSize]byte)
	a, b := left&mask(c.left), right&mask(c.right)
	for i := byte(0); i < rounds; i++ {
		width := c.left
		if i&1 == 1 {
			width = c.right
		}
		a, b = b, (a+c.round(buf, i, b))&mask(width)
	}
	scratch.Put(buf)
	return a, b
}

// Decrypt is the inverse of Encrypt.
func (c *Cipher) Decrypt(left, right uint64) (uint64, uint64) {
	buf := scratch.Get().(*[aes.BlockSize]byte)
	a, b := left&mask(c.left), right&mask(c.right)
	for i := rounds - 1; i >= 0; i-- {
		width := c.left
		if i&1 == 1 {
			width = c.right
		}
		a, b = (b-c.round(buf, byte(i), a))&mask(width), a
	}
	scratch.Put(buf)
	return a, b
}

// round is the Feistel round function. It returns the low 64 bits of the standard's value y.
func (c *Cipher) round(buf *[aes.BlockSize]byte, i byte, half uint64) uint64 {
	// Q fits in one block: an empty tweak, zero padding, the round number, and half encoded in as
	// many bytes as the longer half needs. The higher bytes of half are zero.
	*buf = c.mac
	binary.BigEndian.PutUint64(buf[8:], binary.BigEndian.Uint64(buf[8:])^half)
	buf[aes.BlockSize-1-(c.right+7)/8] ^= i
	c.block.Encrypt(buf[:], buf[:])
	return binary.BigEndian.Uint64(buf[c.yEnd-8:])
}

func mask(bits int) uint64 { return ^uint64(0) >> (64 - bits) }
