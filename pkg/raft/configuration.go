package raft

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// errConfiguration is wrapped by all errors about a malformed configuration.
var errConfiguration = errors.New("raft: invalid configuration")

func byID(a, b Member) int { return cmp.Compare(a.ID, b.ID) }

// Member returns the member with the given ID, and whether it exists.
func (c Configuration) Member(id MemberID) (Member, bool) {
	for i := range c.Members {
		if c.Members[i].ID == id {
			return c.Members[i], true
		}
	}
	return Member{}, false
}

// Voters returns the IDs of the members that count toward the quorum, in ascending order.
func (c Configuration) Voters() []MemberID {
	var ids []MemberID
	for i := range c.Members {
		if !c.Members[i].Learner {
			ids = append(ids, c.Members[i].ID)
		}
	}
	return ids
}

// isVoter reports whether a member counts toward the quorum.
func (c Configuration) isVoter(id MemberID) bool {
	m, ok := c.Member(id)
	return ok && !m.Learner
}

// Clone returns a deep copy of c.
func (c Configuration) Clone() Configuration {
	c.Members = slices.Clone(c.Members)
	for i := range c.Members {
		c.Members[i].Metadata = maps.Clone(c.Members[i].Metadata)
	}
	return c
}

// valid checks the invariants of a configuration, including that IDs are nonzero and ascending and
// that at least one member is a voter.
func (c Configuration) valid() error {
	voters := 0
	for i := range c.Members {
		if c.Members[i].ID == 0 {
			return fmt.Errorf("%w: member ID must not be 0", errConfiguration)
		}
		if i > 0 && c.Members[i].ID <= c.Members[i-1].ID {
			return fmt.Errorf("%w: member %v is out of order or a duplicate", errConfiguration, c.Members[i].ID)
		}
		if m := &c.Members[i]; !m.Former.IsZero() && m.Former == m.Incarnation {
			return fmt.Errorf("%w: member %v uses its retired incarnation", errConfiguration, m.ID)
		}
		if !c.Members[i].Learner {
			voters++
			if c.Members[i].Promote {
				return fmt.Errorf("%w: voter %v is marked for promotion", errConfiguration, c.Members[i].ID)
			}
		}
	}
	if voters == 0 {
		return fmt.Errorf("%w: no voters", errConfiguration)
	}
	return nil
}

// An encoded configuration consists of the layout number, cluster ID, command version, SetVoters
// and member count, followed by the members. Each member consists of its ID, flags, version,
// incarnation, former incarnation, name, address, metadata count and metadata pairs sorted by key.
// Numbers are uvarints and strings are length-prefixed. The encoding is canonical. Layout 1
// predates the first release and lacks versions, SetVoters, former incarnations and the promote
// flag; it can still be decoded.
const (
	configurationLayout = 2
	firstLayout         = 1
	flagLearner         = 1
	flagStandby         = 2
	flagPromote         = 4
	// maxMembers and maxMetadata limit the counts that the decoder accepts.
	maxMembers  = 1024
	maxMetadata = 1024
)

// Encode returns the canonical encoding of c, which is the data of an EntryConfig.
func (c Configuration) Encode() []byte {
	return c.append(nil)
}

func (c Configuration) append(b []byte) []byte {
	b = append(append(b, configurationLayout), c.ClusterID[:]...)
	b = binary.AppendUvarint(b, uint64(c.Version))
	b = binary.AppendUvarint(b, uint64(c.SetVoters))
	b = binary.AppendUvarint(b, uint64(len(c.Members)))
	str := func(s string) {
		b = binary.AppendUvarint(b, uint64(len(s)))
		b = append(b, s...)
	}
	for i := range c.Members {
		m := &c.Members[i]
		var flags byte
		if m.Learner {
			flags |= flagLearner
		}
		if m.Standby {
			flags |= flagStandby
		}
		if m.Promote {
			flags |= flagPromote
		}
		b = binary.AppendUvarint(b, uint64(m.ID))
		b = append(b, flags)
		b = binary.AppendUvarint(b, uint64(m.Version))
		b = append(b, m.Incarnation[:]...)
		b = append(b, m.Former[:]...)
		str(m.Name)
		str(m.Address)
		b = binary.AppendUvarint(b, uint64(len(m.Metadata)))
		for _, k := range slices.Sorted(maps.Keys(m.Metadata)) {
			str(k)
			str(m.Metadata[k])
		}
	}
	return b
}

// DecodeConfiguration decodes the output of [Configuration.Encode]. It returns an error for any
// other input.
func DecodeConfiguration(data []byte) (Configuration, error) {
	d := decoder{rest: data}
	c := d.configuration()
	if d.err == nil && len(d.rest) > 0 {
		d.fail("%d trailing bytes", len(d.rest))
	}
	if d.err != nil {
		return Configuration{}, d.err
	}
	if err := c.valid(); err != nil {
		return Configuration{}, err
	}
	return c, nil
}

func (d *decoder) configuration() (c Configuration) {
	layout := d.byte()
	if d.err == nil && layout != configurationLayout && layout != firstLayout {
		d.fail("unknown layout %d", layout)
	}
	copy(c.ClusterID[:], d.bytes(len(c.ClusterID)))
	known := byte(flagLearner | flagStandby)
	if layout >= configurationLayout {
		c.Version = d.uint32()
		c.SetVoters = d.uint32()
		known |= flagPromote
	}
	for range d.count(maxMembers) {
		var m Member
		m.ID = MemberID(d.uvarint())
		flags := d.byte()
		if flags&^known != 0 {
			d.fail("unknown flags %#x", flags)
		}
		m.Learner = flags&flagLearner != 0
		m.Standby = flags&flagStandby != 0
		m.Promote = flags&flagPromote != 0
		if layout >= configurationLayout {
			m.Version = d.uint32()
		}
		copy(m.Incarnation[:], d.bytes(len(m.Incarnation)))
		if layout >= configurationLayout {
			copy(m.Former[:], d.bytes(len(m.Former)))
		}
		m.Name = d.string()
		m.Address = d.string()
		prev := ""
		for i := range d.count(maxMetadata) {
			k, v := d.string(), d.string()
			if d.err != nil {
				break
			}
			if i > 0 && k <= prev {
				d.fail("metadata keys are out of order")
			}
			if m.Metadata == nil {
				m.Metadata = make(map[string]string)
			}
			m.Metadata[k] = v
			prev = k
		}
		if d.err != nil {
			break
		}
		c.Members = append(c.Members, m)
	}
	return c
}

// decoder reads fields and keeps the first error, so that the caller needs only one error check.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) fail(format string, args ...any) {
	if d.err == nil {
		d.err = fmt.Errorf("%w: %s", errConfiguration, fmt.Sprintf(format, args...))
	}
	d.rest = nil
}

func (d *decoder) bytes(n int) []byte {
	if d.err != nil || n < 0 || n > len(d.rest) {
		d.fail("unexpected end of data")
		return nil
	}
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) byte() byte {
	if b := d.bytes(1); len(b) == 1 {
		return b[0]
	}
	return 0
}

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 || (n > 1 && d.rest[n-1] == 0) { // also rejects non-minimal encodings
		d.fail("invalid varint")
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

func (d *decoder) uint32() uint32 {
	v := d.uvarint()
	if v > 1<<32-1 {
		d.fail("number %d is too large", v)
		return 0
	}
	return uint32(v)
}

func (d *decoder) count(limit uint64) uint64 {
	n := d.uvarint()
	if n > limit {
		d.fail("count %d exceeds the limit of %d", n, limit)
		return 0
	}
	return n
}

func (d *decoder) string() string {
	n := d.uvarint()
	if n > uint64(len(d.rest)) {
		d.fail("unexpected end of data")
		return ""
	}
	return string(d.bytes(int(n)))
}
