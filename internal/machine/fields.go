package machine

// fields is a bidirectional codec: it either appends a value's fields to b or decodes them from r.
// Each type therefore lists its fields only once, for both log entries and snapshots.
type fields struct {
	b     []byte
	r     reader // stored by value; a pointer would cost one allocation per command
	reads bool
}

// has reports whether the data includes the fields added in version. It is always true when
// encoding, so a field that is newer than 0.4.0 must also depend on the state's version.
func (f *fields) has(version byte) bool { return !f.reads || f.r.version >= version }

// field decodes or encodes v with the given functions. It is small enough to be inlined.
func field[T any](f *fields, v *T, read func(*reader) T, write func([]byte, T) []byte) {
	if f.reads {
		*v = read(&f.r)
	} else {
		f.b = write(f.b, *v)
	}
}

func (f *fields) uint(v *uint64)      { field(f, v, (*reader).uint, appendUint) }
func (f *fields) int(v *int64)        { field(f, v, (*reader).int, appendInt) }
func (f *fields) bool(v *bool)        { field(f, v, (*reader).bool, appendBool) }
func (f *fields) string(v *string)    { field(f, v, (*reader).string, appendString) }
func (f *fields) strings(v *[]string) { field(f, v, (*reader).strings, appendStrings) }
func (f *fields) bytes(v *[]byte)     { field(f, v, (*reader).bytes, appendBytes) }
func (f *fields) uints(v *[]uint64)   { field(f, v, (*reader).uints, appendUints) }

func (f *fields) stringMap(v *map[string]string) { field(f, v, (*reader).stringMap, appendMap) }

func (f *fields) uint32(v *uint32) {
	if f.reads {
		*v = f.r.uint32()
	} else {
		f.b = appendUint(f.b, uint64(*v))
	}
}

func (f *fields) domain(v *uint16) {
	if !f.reads {
		f.b = appendUint(f.b, uint64(*v))
		return
	}
	domain := f.r.uint()
	if domain > 1<<16-1 {
		f.r.fail("ID domain exceeds 16 bits")
	}
	*v = uint16(domain)
}

// digest encodes or decodes a fixed-length digest.
func (f *fields) digest(v *digest) {
	if f.reads {
		*v = f.r.digest()
	} else {
		f.b = append(f.b, v[:]...)
	}
}

// enum encodes or decodes a one-byte value.
func enum[T ~uint8](f *fields, v *T) {
	if f.reads {
		*v = T(f.r.byte())
	} else {
		f.b = append(f.b, byte(*v))
	}
}

// part returns *v, allocating it when decoding. A nil part is an error when encoding.
func part[T any](f *fields, v **T) *T {
	if *v == nil {
		if !f.reads {
			f.r.fail("missing reply part")
			return new(T)
		}
		*v = new(T)
	}
	return *v
}
