package machine

import "github.com/tidwall/btree"

// UserDefault records the namespace of a user's requests that select none. The zero value means that
// the user has no record.
type UserDefault struct {
	HTTP, NATS string // these can differ for an admin
	Entry      uint64 // identifies the user's entry in the users file when the record last changed
}

func (d *UserDefault) fields(f *fields) {
	f.string(&d.HTTP)
	f.string(&d.NATS)
	f.uint(&d.Entry)
}

// SetDefault replaces a user's record if the record still equals From.
type SetDefault struct {
	User     string
	From, To UserDefault
}

func (b *SetDefault) fields(f fields, _ byte) fields {
	f.string(&b.User)
	b.From.fields(&f)
	b.To.fields(&f)
	return f
}

// UserDefaults is an immutable table of records, which any goroutine may read.
type UserDefaults struct {
	byUser btree.Map[string, UserDefault]
}

// Of returns the record of a user.
func (t *UserDefaults) Of(user string) UserDefault {
	d, _ := t.byUser.Get(user)
	return d
}

// UserDefaults returns the same pointer until a record changes.
func (v *View) UserDefaults() *UserDefaults { return v.s.defaults }

func (m *Machine) setDefault(c *Command, _ uint64) Reply {
	if b := c.Body.(*SetDefault); m.defaults.Of(b.User) == b.From {
		m.defaults = &UserDefaults{*m.defaults.byUser.Copy()}
		m.defaults.byUser.Set(b.User, b.To)
	}
	return m.ok()
}

func (s *state) defaultRecords(r *recorder) {
	s.defaults.byUser.Scan(func(user string, d UserDefault) bool {
		rec := r.begin(recUserDefault)
		rec.string(&user)
		d.fields(&rec)
		return r.end(rec)
	})
}

func (l *loader) putDefault(f *fields) {
	user := f.r.string()
	var d UserDefault
	d.fields(f)
	if last, _, ok := l.m.defaults.byUser.Max(); ok && user <= last {
		f.r.fail("default namespaces are out of order")
	}
	l.m.defaults.byUser.Set(user, d)
}
