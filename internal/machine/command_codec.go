package machine

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// Entry data consists of the version (1 byte), the number of commands, and the commands. Each
// command consists of its kind (1 byte), flags (1 byte), the secret hash and the envelope if
// flagged, and the fields that are compared on a retry: namespace, name and body. A command's
// encoding is the same in every version that supports it.

const (
	flagSecret   = 1 << 0
	flagEnvelope = 1 << 1
	// flagExtended is set if the body ends with fields added in a later version. It applies to
	// acquire, lock.take, create, alloc, worker acquire, worker release, close and unmark.
	flagExtended = 1 << 2
	flagAbandon  = 1 << 3 // Take.Abandon
)

// ErrEncode is wrapped by the error that EncodeCommands returns for a command whose body does not
// match its kind.
var ErrEncode = errors.New("machine: cannot encode command")

// ErrVersion is wrapped by the error that EncodeCommandsAs returns for a command that some member
// does not support yet.
var ErrVersion = errors.New("machine: command version is not supported by all members")

// EncodeCommands encodes one or more commands as the data of a log entry, using the lowest version
// that supports them all. The encoding is deterministic.
func EncodeCommands(cs []Command) ([]byte, error) {
	version := byte(1)
	for i := range cs {
		version = max(version, versionOf(&cs[i]))
	}
	return encode(version, cs)
}

// EncodeCommandsAs encodes the data of a log entry in the version that all members support (0 is
// treated as 1), capped at defaultCommandVersion unless a command requires more. It returns
// ErrVersion if a command requires a version that some member does not support; that command may be
// proposed later.
func EncodeCommandsAs(members uint32, cs []Command) ([]byte, error) {
	return AppendCommandsAs(nil, members, cs)
}

// AppendCommandsAs is like [EncodeCommandsAs], but appends the data to buf.
func AppendCommandsAs(buf []byte, members uint32, cs []Command) ([]byte, error) {
	maxVersion := byte(min(max(members, 1), CommandVersion))
	version := min(maxVersion, defaultCommandVersion)
	if maxVersion < CommandVersion {
		cs = withoutHints(maxVersion, cs)
	}
	for i := range cs {
		need := versionOf(&cs[i])
		if need > maxVersion {
			return nil, fmt.Errorf("%w: command %d of kind %d requires version %d, but the members support only %d",
				ErrVersion, i, cs[i].Kind, need, maxVersion)
		}
		if need > defaultCommandVersion {
			version = max(version, need)
		}
	}
	return appendEntry(buf, version, cs)
}

// withoutHints strips the optional fields that members of the given version cannot read. It does
// not modify cs.
func withoutHints(version byte, cs []Command) []Command {
	cloned := false
	for i := range cs {
		if !cs[i].extended() || kinds[cs[i].Kind].extension <= version {
			continue
		}
		var plain Body
		switch b := cs[i].Body.(type) {
		case *WorkerAcquire:
			plain = &WorkerAcquire{Workers: b.Workers, Window: b.Window}
		case *WorkerLease:
			plain = &WorkerLease{Worker: b.Worker, Lease: b.Lease}
		case *Close: // the whole body is a hint
		default:
			continue
		}
		if !cloned {
			cs = slices.Clone(cs)
			cloned = true
		}
		cs[i].Body = plain
	}
	return cs
}

func encode(version byte, cs []Command) ([]byte, error) { return appendEntry(nil, version, cs) }

func appendEntry(buf []byte, version byte, cs []Command) ([]byte, error) {
	if len(cs) == 0 {
		return nil, fmt.Errorf("%w: no commands", ErrEncode)
	}
	f := fields{b: appendUint(append(slices.Grow(buf, 96*len(cs)), version), uint64(len(cs)))}
	for i := range cs {
		c := &cs[i]
		switch k := &kinds[c.Kind]; {
		case k.version == 0:
			return nil, fmt.Errorf("%w: command %d: unknown kind %d", ErrEncode, i, c.Kind)
		case !k.body.matches(c.Body):
			return nil, fmt.Errorf("%w: command %d of kind %d has a missing or mismatched body", ErrEncode, i, c.Kind)
		}
		f.add(c)
		if f.r.err != nil {
			return nil, fmt.Errorf("%w: command %d: %w", ErrEncode, i, f.r.err)
		}
	}
	return f.b, nil
}

// extensible is implemented by bodies that have fields added in a later command version.
type extensible interface {
	// extended reports whether any of the added fields is set.
	extended() bool
}

// trailerBody is implemented by bodies with trailing fields that are excluded from the command
// hash.
type trailerBody interface {
	trailer(f fields, flags byte) fields
}

// extended reports whether the command uses fields added in a later version than its kind.
func (c *Command) extended() bool {
	k := &kinds[c.Kind]
	return k.extension != 0 && c.Body != nil && k.body.matches(c.Body) && c.Body.(extensible).extended()
}

// DecodeCommands is the inverse of EncodeCommandsAs. It accepts only the canonical encoding of each
// command.
func DecodeCommands(data []byte) ([]Command, error) {
	_, cs, _, err := decodeCommands(data, nil, nil, nil)
	return cs, err
}

// OnlyRenews reports whether the data of an entry consists of keepalives and ticks, as the entries of
// an idle cluster do.
func OnlyRenews(data []byte) bool {
	f := fields{reads: true, r: reader{data: data}}
	r := &f.r
	r.version = r.byte()
	for n := r.uint(); n > 0 && r.err == nil; n-- {
		if len(r.data) == 0 || Kind(r.data[0]) != KindSessionKeepalive && Kind(r.data[0]) != KindTick {
			return false
		}
		var c Command
		f.command(&c)
	}
	return r.err == nil
}

// decodeCommands is like DecodeCommands but also returns the version and each command's hash, which
// is used to recognize retries. It reuses cs and hashes if they have enough capacity, and allocates
// the most common bodies from pool, which may be nil.
func decodeCommands(data []byte, cs []Command, hashes []uint64, pool *bodyPool) (byte, []Command, []uint64, error) {
	f := fields{reads: true, r: reader{data: data, bodies: pool}}
	r := &f.r
	r.version = r.byte()
	if v := r.version; r.err == nil && (v < 1 || v > CommandVersion) {
		return 0, nil, nil, fmt.Errorf("%w: unsupported command version %d (this binary supports up to %d)",
			errWire, v, CommandVersion)
	}
	n := r.uint()
	const minCommandBytes = 4 // minimum command size: kind, flags and two lengths
	if r.err == nil && (n == 0 || n > uint64(len(r.data)/minCommandBytes)) {
		r.fail("invalid number of commands")
	}
	if r.err != nil {
		return 0, nil, nil, r.err
	}
	if n > uint64(cap(cs)) || n > uint64(cap(hashes)) {
		cs, hashes = make([]Command, n), make([]uint64, n)
	}
	cs, hashes = cs[:n], hashes[:n]
	for i := range cs {
		hashes[i] = f.command(&cs[i])
		if r.err != nil {
			return 0, nil, nil, fmt.Errorf("command %d: %w", i, r.err)
		}
	}
	return r.version, cs, hashes, r.done()
}

// bodyPool holds the acquire, release and lock.take bodies of one entry. These are the most common
// commands, so the machine reuses their memory. A nil pool allocates each body.
type bodyPool struct {
	acquires []Acquire
	releases []Release
	takes    []Take
}

func (p *bodyPool) acquire() Body {
	if p == nil {
		return new(Acquire)
	}
	return nextSlot(&p.acquires)
}

func (p *bodyPool) release() Body {
	if p == nil {
		return new(Release)
	}
	return nextSlot(&p.releases)
}

func (p *bodyPool) take() Body {
	if p == nil {
		return new(Take)
	}
	return nextSlot(&p.takes)
}

// nextSlot appends an element and returns a pointer to it. Pointers returned earlier remain valid.
func nextSlot[T any](list *[]T) *T {
	if len(*list) == cap(*list) {
		*list = make([]T, 0, max(1, min(2*cap(*list), scratchKept)))
	}
	*list = (*list)[:len(*list)+1]
	return &(*list)[len(*list)-1]
}

// add encodes one command.
func (f *fields) add(c *Command) {
	flags := byte(0)
	if c.Secret != (SecretHash{}) {
		flags |= flagSecret
	}
	if c.hasEnvelope() {
		flags |= flagEnvelope
	}
	if c.extended() {
		flags |= flagExtended
	}
	if t := As[*Take](c.Body); t != nil && t.Abandon {
		flags |= flagAbandon
	}
	f.b = append(f.b, byte(c.Kind), flags)
	if flags&flagSecret != 0 {
		f.b = append(f.b, c.Secret[:]...)
	}
	if flags&flagEnvelope != 0 {
		c.envelope(f)
	}
	f.string(&c.Namespace)
	f.string(&c.Name)
	c.fields(f, flags)
	c.trailer(f, flags)
}

// fields encodes or decodes the part of the body that the hash covers.
func (c *Command) fields(f *fields, flags byte) {
	k := &kinds[c.Kind]
	if k.version == 0 {
		f.r.fail(fmt.Sprintf("unknown command kind %d", c.Kind))
		return
	}
	if f.reads && (!k.body.optional || flags&flagExtended != 0) {
		c.Body = k.body.new(f.r.bodies)
	}
	if c.Body != nil {
		*f = c.Body.fields(*f, flags)
	}
}

// trailer encodes or decodes the rest of the body.
func (c *Command) trailer(f *fields, flags byte) {
	if b, ok := c.Body.(trailerBody); ok {
		*f = b.trailer(*f, flags)
	}
}

func (c *Command) hasEnvelope() bool {
	return c.Session|c.Generation|c.Seq|c.Ack|c.EventsSeen != 0 || c.NotAfter != 0
}

func (c *Command) envelope(f *fields) {
	f.uint(&c.Session)
	f.uint(&c.Generation)
	f.uint(&c.Seq)
	f.uint(&c.Ack)
	f.uint(&c.EventsSeen)
	f.int(&c.NotAfter)
}

// command decodes one command and returns its hash.
func (f *fields) command(c *Command) uint64 {
	r := &f.r
	c.Kind = Kind(r.byte())
	flags := r.byte()
	known := byte(flagSecret | flagEnvelope)
	if since := kinds[c.Kind].extension; since != 0 && r.version >= since {
		known |= flagExtended
	}
	if c.Kind == KindLockTake && flags&known&flagExtended != 0 {
		known |= flagAbandon
	}
	if flags&^known != 0 {
		r.fail("unknown flags")
	}
	if flags&flagSecret != 0 {
		copy(c.Secret[:], r.next(uint64(len(c.Secret))))
		if c.Secret == (SecretHash{}) {
			r.fail("secret flag is set but the secret is empty")
		}
	}
	if flags&flagEnvelope != 0 {
		c.envelope(f)
		if !c.hasEnvelope() {
			r.fail("envelope flag is set but the envelope is empty")
		}
	}
	compared := r.data
	c.Namespace = r.string()
	c.Name = r.string()
	c.fields(f, flags)
	compared = compared[:len(compared)-len(r.data)]
	c.trailer(f, flags)
	if r.err == nil && r.version < versionOf(c) {
		r.fail(fmt.Sprintf("command requires version %d but the entry has version %d", versionOf(c), r.version))
	}
	if r.err != nil {
		return 0
	}
	return commandHash(c.Kind, compared)
}

// commandHash identifies a command by its kind and arguments, ignoring the sender, deadline and
// ack. 64 bits suffice because the hash only distinguishes requests that one client sent with the
// same seq.
func commandHash(k Kind, compared []byte) uint64 {
	var small [128]byte
	sum := sha256.Sum256(append(append(small[:0], byte(k)), compared...))
	return binary.BigEndian.Uint64(sum[:8])
}
