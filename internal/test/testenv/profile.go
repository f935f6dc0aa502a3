//go:build unix

package testenv

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/transport/credentials"
)

// ProfileVariable is the environment variable that selects the profile of [DefaultProfile].
const ProfileVariable = "COORDD_TEST_PROFILE"

// The names of the profiles.
const (
	ProductionName = "production"
	PlainName      = "plain"
)

// ClusterName is the name of every cluster that runs in a profile.
const ClusterName = "test"

// Namespace is the only namespace that [Profile.App] may use.
const Namespace = "default"

// ChartTimeouts are the flags for the election timeouts of the Helm chart and of deploy/compose. A
// test that cannot run with the defaults of `coordd serve` uses these.
var ChartTimeouts = []string{"--election-timeout-min", "1s", "--election-timeout-max", "2s"}

// User is a login. The zero value means no login.
type User struct {
	Name     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`
}

// Profile is the way that nodes are configured and clients reach them.
//
// The production profile follows docs/deploy.md: TLS on every listener, a users file, host names
// and the default timeouts. Certificates name no IP address, so a client that drops the host name
// fails. The plain profile is that of `coordd dev`: no TLS, no users, and IP addresses.
type Profile struct {
	Name string `json:"name"`
	Host string `json:"host"`

	// The remaining fields are empty in the plain profile.

	CA        string `json:"ca,omitempty"`         // path of the CA certificate
	UsersFile string `json:"users_file,omitempty"` // path
	App       User   `json:"app"`                  // limited to Namespace; no status, no admin
	Operator  User   `json:"operator"`             // admin of all namespaces

	dir       string
	authority *credentials.Authority
	roots     *x509.CertPool
}

// Plain returns the plain profile.
func Plain() *Profile { return &Profile{Name: PlainName, Host: "127.0.0.1"} }

// Production returns a production profile with a new CA and new passwords.
func Production(t testing.TB) *Profile {
	t.Helper()
	p, err := NewProfile(ProductionName, t.TempDir())
	Must(t, err)
	return p
}

// DefaultProfile returns the profile that [ProfileVariable] names, by default the production one.
func DefaultProfile(t testing.TB) *Profile {
	t.Helper()
	p, err := NewProfile(os.Getenv(ProfileVariable), t.TempDir())
	Must(t, err)
	return p
}

// NewProfile returns the named profile, and writes its files to dir. An empty name selects the
// production profile.
func NewProfile(name, dir string) (*Profile, error) {
	if name == PlainName {
		return Plain(), nil
	}
	if name != ProductionName && name != "" {
		return nil, fmt.Errorf("invalid %s %q: must be %s or %s", ProfileVariable, name, ProductionName, PlainName)
	}
	authority, pair, err := credentials.NewAuthority(ClusterName, time.Now(), 10*certificateLifetime)
	if err != nil {
		return nil, err
	}
	p := &Profile{
		Name:      ProductionName,
		Host:      "localhost",
		CA:        filepath.Join(dir, "ca.crt"),
		UsersFile: filepath.Join(dir, "users.yaml"),
		App:       User{"app", rand.Text()},
		Operator:  User{"operator", rand.Text()},
		dir:       dir,
		authority: authority,
		roots:     x509.NewCertPool(),
	}
	if !p.roots.AppendCertsFromPEM(pair.Cert) {
		return nil, errors.New("failed to parse the new CA certificate")
	}
	users := fmt.Sprintf("users:\n"+
		"  - {user: %s, password: %q, admin: true, namespaces: [\"*\"]}\n"+
		"  - {user: %s, password: %q, namespaces: [%s]}\n",
		p.Operator.Name, p.Operator.Password, p.App.Name, p.App.Password, Namespace)
	return p, errors.Join(os.WriteFile(p.CA, pair.Cert, 0o600), os.WriteFile(p.UsersFile, []byte(users), 0o600))
}

// certificateLifetime is the default of `coordd pki issue`.
const certificateLifetime = 365 * 24 * time.Hour

// UnmarshalJSON restores a profile for clients in another process. The result cannot issue
// certificates.
func (p *Profile) UnmarshalJSON(data []byte) error {
	type fields Profile // without this method
	if err := json.Unmarshal(data, (*fields)(p)); err != nil {
		return err
	}
	if !p.Secure() {
		return nil
	}
	pem, err := os.ReadFile(p.CA)
	if err != nil {
		return err
	}
	p.roots = x509.NewCertPool()
	if !p.roots.AppendCertsFromPEM(pem) {
		return fmt.Errorf("failed to parse the CA certificate %s", p.CA)
	}
	return nil
}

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

// At returns the profile of a node that others reach at host.
func (p *Profile) At(host string) *Profile {
	at := *p
	at.Host = host
	return &at
}

// Secure reports whether the profile has TLS and users.
func (p *Profile) Secure() bool { return p.CA != "" }

// Address returns the address at which others reach a listener.
func (p *Profile) Address(listen string) string {
	_, port, err := net.SplitHostPort(listen)
	if err != nil {
		panic(err) // tests create these addresses
	}
	return net.JoinHostPort(p.Host, port)
}

// NATSURL returns the URL of a NATS listener.
func (p *Profile) NATSURL(listen string) string {
	if p.Secure() {
		return "tls://" + p.Address(listen)
	}
	return "nats://" + p.Address(listen)
}

// HTTPURL returns the URL of an HTTP listener.
func (p *Profile) HTTPURL(listen string) string {
	if p.Secure() {
		return "https://" + p.Address(listen)
	}
	return "http://" + p.Address(listen)
}

// Settings issues a certificate for the node, and returns the settings of `coordd serve` that put
// the node in the profile. The caller passes peer and route addresses through [Profile.Address].
func (p *Profile) Settings(n Node) (map[string]string, error) {
	settings := map[string]string{"cluster": ClusterName}
	if !p.Secure() {
		return settings, nil
	}
	cert, key, err := p.Issue(n.Name, p.Host)
	if err != nil {
		return nil, err
	}
	settings["node-tls-cert"] = cert
	settings["node-tls-key"] = key
	settings["node-tls-ca"] = p.CA
	settings["nats-users"] = p.UsersFile
	settings["nats-advertise"] = p.Address(n.NATS)
	settings["http-advertise"] = p.Address(n.HTTP)
	return settings, nil
}

// Issue writes a member's certificate for the given hosts and its key, and returns their paths.
func (p *Profile) Issue(member string, hosts ...string) (cert, key string, err error) {
	name := credentials.Name{Cluster: ClusterName, Member: member}
	pair, err := p.authority.Issue(name, hosts, time.Now(), certificateLifetime)
	if err != nil {
		return "", "", err
	}
	// Each call gets its own files, because a running node of the same name would reload them.
	dir, err := os.MkdirTemp(p.dir, member+"-")
	if err != nil {
		return "", "", err
	}
	cert = filepath.Join(dir, member+".crt")
	key = filepath.Join(dir, member+".key")
	return cert, key, errors.Join(os.WriteFile(cert, pair.Cert, 0o600), os.WriteFile(key, pair.Key, 0o600))
}

// IssueClient returns a client's certificate and its key.
func (p *Profile) IssueClient(client string) (credentials.Pair, error) {
	return p.authority.Issue(credentials.Name{Cluster: ClusterName, Client: client}, nil, time.Now(), certificateLifetime)
}

// Flags is [Profile.Settings] as a command line.
func (p *Profile) Flags(n Node) ([]string, error) {
	settings, err := p.Settings(n)
	var flags []string
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		flags = append(flags, "--"+key, settings[key])
	}
	return flags, err
}

// TLSConfig returns a client configuration that trusts the profile's CA, or nil without TLS.
func (p *Profile) TLSConfig() *tls.Config {
	if !p.Secure() {
		return nil
	}
	return &tls.Config{RootCAs: p.roots}
}

// Env returns the environment variables with which the command line logs in as u.
func (p *Profile) Env(u User) []string {
	if !p.Secure() {
		return nil
	}
	return []string{"COORDD_TLS_CA=" + p.CA, "COORDD_USER=" + u.Name, "COORDD_PASSWORD=" + u.Password}
}

// HTTPClient returns a client that trusts the profile's CA, and logs in as u unless a request has
// its own Authorization header. The caller must close its idle connections.
func (p *Profile) HTTPClient(u User) *http.Client {
	return &http.Client{Transport: loginTransport{&http.Transport{TLSClientConfig: p.TLSConfig()}, u}}
}

// loginTransport adds a login to each request.
type loginTransport struct {
	*http.Transport
	user User
}

func (l loginTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if l.user.Name != "" && r.Header.Get("Authorization") == "" {
		r = r.Clone(r.Context())
		r.SetBasicAuth(l.user.Name, l.user.Password)
	}
	return l.Transport.RoundTrip(r)
}
