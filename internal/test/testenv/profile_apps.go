//go:build unix

package testenv

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
)

// AddApp adds a user like [Profile.App] for other namespaces, so that subtests can share a cluster.
// Call AddApp before the nodes start. In the plain profile, AddApp returns the zero User.
func (p *Profile) AddApp(t testing.TB, namespaces ...string) User {
	t.Helper()
	if !p.Secure() {
		return User{}
	}
	u := User{p.App.Name + "-" + strings.Join(namespaces, "_"), rand.Text()}
	f, err := os.OpenFile(p.UsersFile, os.O_APPEND|os.O_WRONLY, 0)
	Must(t, err)
	_, err = fmt.Fprintf(f, "  - {user: %s, password: %q, namespaces: [%s]}\n", u.Name, u.Password, strings.Join(namespaces, ", "))
	Must(t, errors.Join(err, f.Close()))
	return u
}
