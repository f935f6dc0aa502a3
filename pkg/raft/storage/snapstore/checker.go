package snapstore

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"math"

	"github.com/coordd/coordd/pkg/raft"
)

// part is a verified header, block or trailer in its file encoding.
type part struct {
	raw  []byte // valid until the next call to feed
	data []byte // payload of a block; aliases raw
}

// checker verifies a snapshot file as a stream, one part at a time. It buffers at most one part.
type checker struct {
	// onPart is called for each valid part, in order.
	onPart func(part) error

	buf         []byte // bytes of the current part received so far
	neededBytes int    // length of buf needed for the next step

	meta            *raft.SnapshotMeta // nil until the header is verified
	header          int                // header size
	trailer         *trailer           // set after the last part
	blocks          uint32
	bytes           uint64
	sawPartialBlock bool // set after a partial block, which must be the last block
	sum             hash.Hash
	offset          int64 // end of the last valid part
}

func newChecker(onPart func(part) error) *checker {
	return &checker{onPart: onPart, neededBytes: headerFixed, sum: sha256.New()}
}

// feed verifies the next bytes of the file. Data after the trailer is an error. After an error,
// only the parts before offset have been verified.
func (c *checker) feed(b []byte) error {
	for len(b) > 0 {
		if c.trailer != nil {
			return fmt.Errorf("at offset %d: %d unexpected bytes after the trailer", c.offset, len(b))
		}
		n := min(len(b), c.neededBytes-len(c.buf))
		c.buf = append(c.buf, b[:n]...)
		b = b[n:]
		if len(c.buf) < c.neededBytes {
			return nil
		}
		if err := c.step(); err != nil {
			return fmt.Errorf("at offset %d, %s: %w", c.offset, c.describePart(), err)
		}
	}
	return nil
}

// describePart names the current part for error messages.
func (c *checker) describePart() string {
	switch {
	case c.meta == nil:
		return "header"
	case len(c.buf) > 0 && c.buf[0] == kindEnd:
		return "trailer"
	}
	return fmt.Sprintf("block %d", c.blocks)
}

// step processes the current part once buf holds neededBytes.
func (c *checker) step() (err error) {
	switch {
	case c.meta == nil && c.neededBytes == headerFixed:
		c.neededBytes, err = headerBytes(c.buf)
		return err
	case c.meta == nil:
		return c.handleHeader()
	case c.neededBytes == 1:
		return c.begin()
	case c.buf[0] == kindEnd:
		return c.handleEnd()
	case c.neededBytes == blockFixed:
		c.neededBytes, err = blockBytes(c.buf, c.blocks)
		return err
	}
	return c.handleBlock()
}

// begin determines a part's kind from its first byte.
func (c *checker) begin() error {
	switch kind := c.buf[0]; {
	case kind == kindEnd:
		c.neededBytes = endBytes
	case kind == kindBlock && c.sawPartialBlock:
		return errors.New("unexpected block after the final block")
	case kind == kindBlock && c.blocks == math.MaxUint32:
		return errors.New("too many blocks")
	case kind == kindBlock:
		c.neededBytes = blockFixed
	default:
		return fmt.Errorf("unknown part type %#x", kind)
	}
	return nil
}

func (c *checker) handleHeader() error {
	meta, err := parseHeader(c.buf)
	if err != nil {
		return err
	}
	if err := c.onPart(part{raw: c.buf}); err != nil {
		return err
	}
	c.meta = &meta
	c.header = len(c.buf)
	c.done()
	return nil
}

func (c *checker) handleBlock() error {
	if !sealed(c.buf) {
		return errChecksum
	}
	data := c.buf[blockFixed : len(c.buf)-sumBytes]
	if err := c.onPart(part{raw: c.buf, data: data}); err != nil {
		return err
	}
	c.blocks++
	c.bytes += uint64(len(data))
	c.sawPartialBlock = len(data) < BlockBytes
	c.done()
	return nil
}

func (c *checker) handleEnd() error {
	e, err := parseTrailer(c.buf)
	switch {
	case err != nil:
		return err
	case e.blocks != uint64(c.blocks) || e.bytes != c.bytes:
		return fmt.Errorf("found %d blocks with %d bytes, but the trailer declares %d blocks with %d bytes",
			c.blocks, c.bytes, e.blocks, e.bytes)
	case !bytes.Equal(e.sum[:], c.sum.Sum(nil)):
		return errors.New("file checksum mismatch")
	}
	if err := c.onPart(part{raw: c.buf}); err != nil {
		return err
	}
	c.trailer = &e
	c.done()
	return nil
}

// done advances to the next part.
func (c *checker) done() {
	c.sum.Write(c.buf)
	c.offset += int64(len(c.buf))
	c.restart()
}

// restart discards the buffered bytes of the current part.
func (c *checker) restart() {
	c.buf = c.buf[:0]
	c.neededBytes = 1
	if c.meta == nil {
		c.neededBytes = headerFixed
	}
}
