package access

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
	"go.yaml.in/yaml/v3"
	"golang.org/x/crypto/bcrypt"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/base/scalar"
	"github.com/coordd/coordd/internal/base/yamlfile"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/natsserver/certlogin"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// file is the schema of the users file. It has either users, or an operator with accounts.
type file struct {
	Users []user `yaml:"users"`

	Operator        string   `yaml:"operator"`         // path of the operator's JWT
	Accounts        []string `yaml:"accounts"`         // paths of the account JWTs
	NodeCredentials string   `yaml:"node_credentials"` // path of this node's credentials
}

// user is one entry of the users file. Anything that the entry does not grant is denied.
type user struct {
	User        string     `yaml:"user"`
	Password    string     `yaml:"password"`    // plaintext or bcrypt hash
	NKey        string     `yaml:"nkey"`        // public key; replaces User and Password
	Certificate []string   `yaml:"certificate"` // names in client certificates; replaces Password
	Namespaces  stringList `yaml:"namespaces"`
	Names       []string   `yaml:"names"` // allowed names in the namespaces; empty: all
	ReadOnly    bool       `yaml:"read_only"`
	Status      bool       `yaml:"status"`
	Admin       bool       `yaml:"admin"`
	Audited     bool       `yaml:"audited"` // audited admin verbs only on the user's own subjects

	DefaultNamespace *string `yaml:"default_namespace"`
}

// stringList is a list that may also be written as one string, because its items never contain a
// space or comma.
type stringList []string

// UnmarshalYAML accepts a sequence or a string.
func (w *stringList) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind == yaml.ScalarNode {
		*w = natsconn.SplitList(n.Value)
		if len(*w) > yamlfile.MaxItems {
			return yamlfile.ErrTooManyItems
		}
		return nil
	}
	return n.Decode((*[]string)(w))
}

// userFields is a user without its UnmarshalYAML method.
type userFields user

// UnmarshalYAML gives the booleans the syntax of a boolean flag. Only this form of the method keeps
// the decoder's check for unknown keys.
func (u *user) UnmarshalYAML(decode func(any) error) error {
	var entry mapping
	if err := decode(&entry); err != nil {
		return err
	}
	for pair := range slices.Chunk(entry, 2) {
		key, value := pair[0], pair[1]
		if value.Kind != yaml.ScalarNode || !slices.Contains([]string{"read_only", "status", "admin", "audited"}, key.Value) {
			continue
		}
		isSet, err := scalar.Bool(value.Value)
		if err != nil { // the value is omitted, because it may be a misplaced secret
			return fmt.Errorf("line %d: %s %w", key.Line, key.Value, err)
		}
		*value = yaml.Node{Kind: yaml.ScalarNode, Value: strconv.FormatBool(isSet)}
	}
	return decode((*userFields)(u))
}

// mapping holds the alternating keys and values of a YAML mapping.
type mapping []*yaml.Node

// UnmarshalYAML ignores other kinds of nodes.
func (m *mapping) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind == yaml.MappingNode {
		*m = n.Content
	}
	return nil
}

// checkMappings rejects a scalar in place of a list whose items may contain spaces and commas. It
// also protects the decoder, which compares all pairs of keys and stores an error for each equal pair.
func checkMappings(path string, n *yaml.Node) error {
	const maxKeys = 100
	lines := make(map[string]int)
	for i, c := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 1 {
			key, line := n.Content[i-1].Value, n.Content[i-1].Line
			switch {
			case len(lines) == maxKeys:
				return fmt.Errorf("%s:%d: too many keys in one mapping: the limit is %d", path, line, maxKeys)
			case lines[key] != 0:
				return fmt.Errorf("%s: line %d: mapping key %q already defined at line %d", path, line, key, lines[key])
			case c.Kind == yaml.ScalarNode && slices.Contains([]string{"names", "certificate", "accounts", "users"}, key):
				return fmt.Errorf("%s:%d: %s must be a list: write [x, y], or one \"- item\" per line", path, line, key)
			}
			lines[key] = line
		}
		if err := checkMappings(path, c); err != nil {
			return err
		}
	}
	return nil
}

func (u *user) id() string { return u.User + u.NKey } // exactly one of the two is set

var (
	userName  = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)
	namespace = regexp.MustCompile(`^([A-Za-z0-9_-]{1,64}|\*)$`)
)

const maxUserNameBytes = 512

// lastLoaded spares a node the parsing of an unchanged file, which it loads for each poll and status.
var lastLoaded atomic.Pointer[loadedFile]

type loadedFile struct {
	path   string
	sum    [sha256.Size]byte
	access natsserver.Access
}

// Load reads a users file. Relative paths in the file are resolved against its directory. The caller
// must not modify the lists in the result.
func Load(path string) (*natsserver.Access, error) {
	text, err := ReadSecret(path)
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(text)
	if last := lastLoaded.Load(); last != nil && last.path == path && last.sum == sum {
		return new(last.access), nil
	}
	a, err := parse(path, text)
	if err == nil && a.Operator == nil { // an operator's file refers to other files
		lastLoaded.Store(&loadedFile{path, sum, *a})
	}
	return a, err
}

func parse(path string, text []byte) (*natsserver.Access, error) {
	doc, rest, err := yamlfile.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if key, line := yamlfile.FirstWithoutValue(doc); key != "" {
		return nil, fmt.Errorf("%s:%d: %s has no value", path, line, key)
	}
	if err := checkMappings(path, doc); err != nil {
		return nil, err
	}
	a := &natsserver.Access{Warnings: append(valueWarnings(path, "", doc), ignoredDocuments(path, rest)...)}
	var f file
	dec := yaml.NewDecoder(bytes.NewReader(text))
	dec.KnownFields(true)
	if err := dec.Decode(&f); err != nil && !errors.Is(err, io.EOF) {
		return nil, describeError(path, err)
	}
	switch {
	case f.Operator != "" && len(f.Users) > 0:
		err = errors.New(
			"users and operator are mutually exclusive; with an operator, users present account-signed credentials")
	case f.Operator != "":
		err = f.operator(a, filepath.Dir(path))
	case len(f.Accounts) > 0 || f.NodeCredentials != "":
		err = errors.New("accounts and node_credentials require operator")
	default:
		a.Users, err = f.users()
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	a.Warnings = append(a.Warnings, f.emptyNamesWarnings(path)...)
	return a, nil
}

func (f *file) users() (list []natsserver.User, err error) {
	if len(f.Users) == 0 {
		return nil, errors.New("no users are defined, so no client could connect: list them under the key users")
	}
	seen := make(map[string]bool)
	userByName := make(map[string]string)
	for i := range f.Users {
		u := &f.Users[i]
		if err := u.check(); err != nil {
			return nil, fmt.Errorf("user %d (%s): %w", i+1, u.id(), err)
		}
		if seen[u.id()] {
			return nil, fmt.Errorf("user %s is listed twice", u.id())
		}
		seen[u.id()] = true
		for _, name := range u.Certificate {
			if other, listed := userByName[name]; listed && other != u.User {
				return nil, fmt.Errorf("certificate name %s is listed for both %s and %s", name, other, u.User)
			}
			userByName[name] = u.User
		}
		publish, subscribe := u.permissions()
		list = append(list, natsserver.User{
			Name:             u.User,
			Password:         u.Password,
			NKey:             u.NKey,
			CertificateNames: u.Certificate,
			Publish:          publish,
			Subscribe:        subscribe,
			Namespaces:       u.Namespaces,
			DefaultNamespace: *cmp.Or(u.DefaultNamespace, new("")),
			Reads:            u.reads(),
		})
	}
	return append(list, console()...), nil
}

// console returns the internal users for console tokens.
func console() (list []natsserver.User) {
	for _, u := range []user{
		{User: natsserver.ReaderUser, Namespaces: stringList{"*"}, ReadOnly: true, Status: true},
		{User: natsserver.OperatorUser, Namespaces: stringList{"*"}, ReadOnly: true, Admin: true},
	} {
		publish, subscribe := u.permissions()
		publish = append(publish, verb.MemberList.Subject("", ""))
		list = append(list, natsserver.User{Name: u.User, InProcessOnly: true, Publish: publish, Subscribe: subscribe})
	}
	return list
}

// check validates an entry. Errors never include a secret.
func (u *user) check() error {
	if err := u.checkIdentity(); err != nil {
		return err
	}
	for _, ns := range u.Namespaces {
		if !namespace.MatchString(ns) {
			return fmt.Errorf("invalid namespace %q: must be 1 to 64 characters from A-Za-z0-9_-, or \"*\" for all", ns)
		}
	}
	if slices.ContainsFunc(u.Names, func(name string) bool { return name == "" || len(name) > maxUserNameBytes }) {
		return fmt.Errorf("each entry in names must be 1 to %d bytes long", maxUserNameBytes)
	}
	switch {
	case len(u.Namespaces) == 0 && (len(u.Names) > 0 || u.ReadOnly):
		return errors.New("names and read_only require namespaces")
	case u.Audited && !u.Admin:
		return errors.New("audited requires admin, because NATS verifies the user only for admin requests")
	case len(u.Namespaces) == 0 && !u.Admin && !u.Status:
		return errors.New("no permissions: set namespaces, status or admin")
	}
	return u.checkDefaultNamespace()
}

func (u *user) checkDefaultNamespace() error {
	readable := u.reads().Namespaces
	switch ns := u.DefaultNamespace; {
	case ns == nil:
	case *ns == "*" || !namespace.MatchString(*ns):
		return fmt.Errorf("invalid default_namespace %q: must be 1 to 64 characters from A-Za-z0-9_-", *ns)
	case !slices.Contains(readable, *ns) && !slices.Contains(readable, "*"):
		return fmt.Errorf("default_namespace %s grants no permission: add it to namespaces", *ns)
	}
	return nil
}

func (u *user) checkIdentity() error {
	switch {
	case u.NKey != "" && (u.User != "" || u.Password != ""):
		return errors.New("nkey cannot be combined with user or password")
	case strings.HasPrefix(u.NKey, "S"):
		u.NKey = "S…"
		return errors.New("nkey is a private seed: use the public key, which starts with U")
	case u.Certificate != nil && (u.NKey != "" || u.Password != ""):
		return errors.New("certificate cannot be combined with nkey or password")
	case u.NKey != "" && !nkeys.IsValidPublicUserKey(u.NKey):
		return errors.New("nkey is not a valid public user key")
	case u.NKey != "":
		return nil
	case !userName.MatchString(u.User):
		return fmt.Errorf("invalid user name %q: must be 1 to 64 characters from A-Za-z0-9_-", u.User)
	case u.User == natsserver.NodeUser:
		return errors.New("this user name is reserved for the nodes: choose another")
	case len(u.Certificate) > 0:
		return u.parseCertificateNames()
	case u.Password == "":
		return errors.New("missing password or certificate")
	}
	if strings.HasPrefix(u.Password, "$2") {
		if _, err := bcrypt.Cost([]byte(u.Password)); err != nil {
			return errors.New("password looks like a bcrypt hash but is malformed")
		}
	}
	return nil
}

// parseCertificateNames validates and normalizes the names.
func (u *user) parseCertificateNames() error {
	for i, text := range u.Certificate {
		name, err := certlogin.ParseName(text)
		if err != nil {
			// The value is omitted, because a pasted PEM file may include a private key.
			return fmt.Errorf("invalid certificate name %d: %w", i+1, err)
		}
		u.Certificate[i] = name
	}
	return nil
}

// operator loads and verifies the JWTs of the operator, the accounts and the node.
func (f *file) operator(a *natsserver.Access, dir string) (err error) {
	in := func(path string) string {
		if filepath.IsAbs(path) {
			return path
		}
		return filepath.Join(dir, path)
	}
	token, err := readJWT(in(f.Operator))
	if err != nil {
		return fmt.Errorf("operator: %w", err)
	}
	if a.Operator, err = jwt.DecodeOperatorClaims(token); err != nil {
		return fmt.Errorf("operator %s: %w", f.Operator, err)
	}
	a.Accounts = make(map[string]string)
	for _, path := range f.Accounts {
		if token, err = readJWT(in(path)); err != nil {
			return fmt.Errorf("accounts: %w", err)
		}
		c, err := jwt.DecodeAccountClaims(token)
		if err != nil {
			return fmt.Errorf("account %s: %w", path, err)
		}
		if !a.Operator.DidSign(c) {
			return fmt.Errorf("account %s (%s) was not signed by the operator %s", path, c.Name, a.Operator.Name)
		}
		a.Accounts[c.Subject] = token
	}
	if f.NodeCredentials == "" {
		return errors.New("missing node_credentials: the node needs a user in the same account as its clients")
	}
	a.NodeCredentials = in(f.NodeCredentials)
	if err := files.CheckRegular(a.NodeCredentials); err != nil {
		return fmt.Errorf("node_credentials: %w", err)
	}
	creds, err := ReadSecret(a.NodeCredentials)
	if err != nil {
		return fmt.Errorf("node_credentials: %w", err)
	}
	if token, err = jwt.ParseDecoratedJWT(creds); err != nil {
		return fmt.Errorf("node_credentials %s: %w", f.NodeCredentials, err)
	}
	c, err := jwt.DecodeUserClaims(token)
	if err != nil {
		return fmt.Errorf("node_credentials %s: %w", f.NodeCredentials, err)
	}
	a.NodeAccount = c.IssuerAccount
	if a.NodeAccount == "" {
		a.NodeAccount = c.Issuer
	}
	if a.Accounts[a.NodeAccount] == "" {
		return fmt.Errorf("node_credentials belong to account %s, which is not listed in accounts", a.NodeAccount)
	}
	return nil
}

func readJWT(path string) (string, error) {
	text, err := files.ReadRegular(path)
	if err != nil {
		return "", err
	}
	token, err := jwt.ParseDecoratedJWT(files.DecodeText(text))
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return strings.TrimSpace(token), nil
}
