package idgen

import (
	"encoding/binary"
	"fmt"

	"github.com/coordd/coordd/pkg/idgen/ff1"
)

// sealedBits is the number of UUID bits outside the time, version and variant fields.
const sealedBits = 12 + 62

// Sealer hides the counter and cluster domain in a version 7 UUID. It encrypts the 74 bits that
// hold them with FF1 (NIST SP 800-38G), a keyed permutation, and leaves the time unchanged. The
// result is unpredictable without the key.
//
// A permutation maps distinct inputs to distinct outputs, so UUIDs sealed with the same key are
// still guaranteed to be unique. UUIDs sealed with different keys, or a mix of sealed and unsealed
// UUIDs, collide with the same probability as random UUIDs.
//
// A Sealer is safe for concurrent use.
type Sealer struct{ cipher *ff1.Cipher }

// NewSealer returns a Sealer for a key of 16, 24 or 32 bytes (AES-128, AES-192 or AES-256). The key
// must come from a secure random source such as crypto/rand. All programs that generate IDs for the
// same purpose must use the same key.
func NewSealer(key []byte) (*Sealer, error) {
	c, err := ff1.New(key, sealedBits)
	if err != nil {
		return nil, fmt.Errorf("failed to create sealer: %w", err)
	}
	return &Sealer{c}, nil
}

// Seal encrypts a UUID returned by V7, preserving its time, version and variant. It does not
// allocate.
func (s *Sealer) Seal(u UUID) UUID { return u.permute(s.cipher.Encrypt) }

// Open is the inverse of Seal. It returns ErrOtherUUID for a UUID of another version or variant. If
// u is unsealed or was sealed with another key, the result is meaningless and its domain most
// likely differs from the cluster's.
func (s *Sealer) Open(u UUID) (UUID, error) {
	if err := u.checkVersion(7); err != nil {
		return UUID{}, err
	}
	return u.permute(s.cipher.Decrypt), nil
}

// permute applies f to the sealed bits, which are split in order into two 37-bit halves.
func (u UUID) permute(f func(left, right uint64) (uint64, uint64)) UUID {
	const (
		half   = sealedBits / 2
		spill  = 62 - half // bits of the low word that belong to the left half
		right  = 1<<half - 1
		random = 1<<62 - 1
	)
	hi, lo := binary.BigEndian.Uint64(u[0:]), binary.BigEndian.Uint64(u[8:])
	l, r := f(hi&0xfff<<spill|lo&random>>half, lo&right)
	binary.BigEndian.PutUint64(u[0:], hi&^0xfff|l>>spill)
	binary.BigEndian.PutUint64(u[8:], lo&^uint64(random)|l&(1<<spill-1)<<half|r)
	return u
}
