package config

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/base/scalar"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/natsserver/access"
	"github.com/coordd/coordd/internal/protocol/natsconn"
)

// NATSLogin holds the node's credentials for an external NATS server, and the CA that verifies that
// server. Secret files are reread on every connection attempt.
type NATSLogin struct {
	User         string
	PasswordFile string
	Password     string // from the environment; alternative to PasswordFile
	NKeyFile     string // NKey seed
	CredsFile    string
	CAFile       string // CA of the server certificate; empty: the system roots
}

// completeExternal validates the URLs and credentials of an external NATS server.
func (c *Config) completeExternal() error {
	for setting, given := range map[string]bool{
		"nats-listen":         c.NATSListen != "",
		"nats-cluster-listen": c.NATSClusterListen != "",
		"nats-routes":         len(c.NATSRoutes) > 0,
		"nats-users":          c.NATSUsers != "",
		"nats-advertise":      c.NATSAdvertise != "",
	} {
		if given {
			return Errorf("nats-external", "cannot be combined with --%s", setting)
		}
	}
	servers, err := natsconn.ParseURLs(c.NATSExternal)
	if err != nil {
		err = Errorf("nats-external", "%w", err)
		if errors.Is(err, natsconn.ErrUser) {
			err = Errorf("nats-external", "%w; or use --nats-user and --nats-password-file", errors.Unwrap(err))
		}
		return err
	}
	for _, s := range servers {
		u, _ := url.Parse(s) // validated by ParseURLs
		if u.Scheme != "nats" && u.Scheme != "tls" {
			return Errorf("nats-external", "invalid URL %q: must be like nats://host:4222 or tls://host:4222",
				natsconn.Redact(s))
		}
		hasPassword := u.User != nil || c.NATSLogin.User != ""
		exposed := u.Scheme != "tls" && !natsconn.IsLoopback(u.Hostname())
		if hasPassword && exposed && !c.Insecure {
			return Errorf("nats-external",
				"the password would be sent to %s in plaintext: use tls://%s, or set --insecure on a trusted network",
				u.Host, u.Host)
		}
	}
	c.NATSExternal = strings.Join(servers, ",")
	if err := subjects.CheckPrefix(c.SubjectPrefix); err != nil {
		return Errorf("subject-prefix", "%w", err)
	}
	if err := c.NATSLogin.check(); err != nil {
		return err
	}
	if login := &c.NATSLogin; login.User != "" && scalar.MayHaveVariable(login.password()) {
		c.Warnings = append(c.Warnings, scalar.VariableWarning("the password of --nats-user"))
	}
	return nil
}

// check validates the credentials without connecting.
func (l *NATSLogin) check() error {
	methods := slices.DeleteFunc([]string{l.User, l.NKeyFile, l.CredsFile}, func(s string) bool { return s == "" })
	switch {
	case len(methods) > 1:
		return Errorf("nats-external", "set only one of --nats-user, --nats-nkey and --nats-creds")
	case l.User == "" && l.PasswordFile != "":
		return Errorf("nats-password-file", "requires --nats-user")
	case l.User != "" && l.PasswordFile == "" && l.Password == "":
		return Errorf("nats-user", "requires --nats-password-file or $COORDD_NATS_PASSWORD")
	}
	for setting, path := range map[string]string{
		"nats-password-file": l.PasswordFile,
		"nats-nkey":          l.NKeyFile,
		"nats-creds":         l.CredsFile,
	} {
		if path == "" {
			continue
		}
		if _, err := access.ReadSecret(path); err != nil {
			return Errorf(setting, "%w", err)
		}
	}
	if _, err := l.Options(); err != nil {
		return Errorf("nats-external", "%w", err)
	}
	return nil
}

// isZero reports whether no login flag is set.
func (l *NATSLogin) isZero() bool {
	return l.User == "" && l.PasswordFile == "" && l.NKeyFile == "" && l.CredsFile == "" && l.CAFile == ""
}

func (l *NATSLogin) password() string {
	if l.PasswordFile == "" {
		return l.Password
	}
	b, err := access.ReadSecret(l.PasswordFile)
	if err != nil {
		return "" // the login fails, and the next attempt rereads the file
	}
	return strings.TrimRight(string(files.DecodeText(b)), "\r\n")
}

// Options returns the NATS connection options for this login.
func (l *NATSLogin) Options() (opts []nats.Option, err error) {
	switch {
	case l.User != "":
		opts = append(opts, nats.UserInfoHandler(func() (string, string) { return l.User, l.password() }))
	case l.NKeyFile != "":
		o, err := natsconn.NKey(l.NKeyFile, access.ReadSecret)
		if err != nil {
			return nil, fmt.Errorf("--nats-nkey: %w", err)
		}
		opts = append(opts, o)
	case l.CredsFile != "":
		o, err := natsconn.Credentials(l.CredsFile, access.ReadSecret)
		if err != nil {
			return nil, fmt.Errorf("--nats-creds: %w", err)
		}
		opts = append(opts, o)
	}
	if l.CAFile != "" {
		pool := func() (*x509.CertPool, error) { return loadCAs(l.CAFile) }
		if _, err := pool(); err != nil {
			return nil, err
		}
		opts = append(opts, func(o *nats.Options) error {
			o.Secure = true
			o.RootCAsCB = pool
			return nil
		})
	}
	return opts, nil
}

// loadCAs reads the --nats-ca file. It is called for every connection attempt.
func loadCAs(path string) (*x509.CertPool, error) {
	text, err := files.Read(path)
	if err != nil {
		return nil, fmt.Errorf("--nats-ca: %w", err)
	}
	pool, err := files.CertPool(text)
	if err != nil {
		return nil, fmt.Errorf("--nats-ca %s: %w", path, err)
	}
	return pool, nil
}

// LoadAccess reads the users of the embedded NATS server. It returns nil without --nats-users.
func (c *Config) LoadAccess() (*natsserver.Access, error) {
	if c.NATSUsers == "" {
		return nil, nil
	}
	a, err := access.Load(c.NATSUsers)
	if err != nil {
		return nil, Errorf("nats-users", "%w", err)
	}
	if err := c.checkCertificateUsers(a); err != nil {
		return nil, err
	}
	return a, nil
}
