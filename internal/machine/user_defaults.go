package machine

import (
	"github.com/tidwall/btree"

	"github.com/coordd/coordd/internal/protocol/version"
)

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

// UserDefaults is an immutable table of records, which any goroutine may read. Like [Replica], it
// hides the B-tree.
type UserDefaults interface {
	Of(user string) UserDefault
	Encode() []byte
}

type defaultTable struct {
	byUser btree.Map[string, UserDefault]
}

// Of returns the record of a user.
func (t *defaultTable) Of(user string) UserDefault {
	d, _ := t.byUser.Get(user)
	return d
}

// UserDefaults returns the same value until a record changes.
func (v *View) UserDefaults() UserDefaults { return v.s.defaults }

func (m *Machine) setDefault(c *Command, _ uint64) Reply {
	if b := c.Body.(*SetDefault); m.defaults.Of(b.User) == b.From {
		m.defaults = &defaultTable{*m.defaults.byUser.Copy()}
		m.defaults.byUser.Set(b.User, b.To)
	}
	return m.ok()
}

func (t *defaultTable) records(r *recorder) {
	t.byUser.Scan(func(user string, d UserDefault) bool {
		rec := r.begin(recUserDefault)
		rec.string(&user)
		d.fields(&rec)
		return r.end(rec)
	})
}

func (t *defaultTable) load(f *fields) {
	user := f.r.string()
	var d UserDefault
	d.fields(f)
	if last, _, ok := t.byUser.Max(); ok && user <= last {
		f.r.fail("default namespaces are out of order")
	}
	t.byUser.Set(user, d)
}

// Encode returns the records that [Downgrade] drops, for [Machine.ReinstateDefaults].
func (t *defaultTable) Encode() (data []byte) {
	t.records(&recorder{f: func(rec []byte) bool {
		data = append(data, rec[1:]...)
		return true
	}})
	return data
}

// ReinstateDefaults adds the records to the state of a converted backup. Only a finished state can
// have records, so it also finishes the upgrade, with secret if the conversion dropped the secret.
func (m *Machine) ReinstateDefaults(data []byte, secret [ClusterSecretBytes]byte) error {
	m.version = max(m.version, version.V060)
	m.setSecret(&Command{Body: &SetSecret{Secret: secret[:]}}, 0)
	m.defaults = new(defaultTable)
	f := &fields{reads: true, r: reader{data: data}}
	for len(f.r.data) > 0 && f.r.err == nil {
		m.defaults.load(f)
	}
	return f.r.err
}
