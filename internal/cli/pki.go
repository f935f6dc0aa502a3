package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/pkg/transport/credentials"
)

// authorityName is the base name of the CA's files. Other files are named after their member or
// client.
const authorityName = "ca"

func pkiCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "pki", Short: "Create a CA and issue TLS certificates",
		Long: "Create a certificate authority (CA) for a cluster, and issue certificates for\n" +
			"its members and clients. Members authenticate each other with these\n" +
			"certificates. `pki init` and `pki issue` need no running node.\n\n" +
			"You can use an existing CA instead; docs/reference/access.md lists the\n" +
			"certificate requirements.",
		Example: "  coordd pki init --cluster prod\n  coordd pki issue --name n1 --host 10.0.0.1,n1.example.org\n" +
			"  coordd pki issue --client prometheus",
	}
	parentCommand(cmd)
	cmd.AddCommand(pkiInitCommand(), pkiIssueCommand(), pkiCheckCommand())
	return cmd
}

// pkiFlags are the flags shared by `pki init` and `pki issue`.
type pkiFlags struct {
	dir    string
	valid  time.Duration
	force  bool
	format *outputFormat

	unsynced error // why the files may not survive a power failure
}

func (p *pkiFlags) add(cmd *cobra.Command, valid time.Duration) {
	f := cmd.Flags()
	f.StringVar(&p.dir, "dir", "pki", "directory for the CA and the issued certificates")
	f.DurationVar(&p.valid, "valid-for", valid, "validity period of the certificate")
	f.BoolVar(&p.force, "force", false, "overwrite existing files")
	p.format = outputFlag(cmd, f)
	commandLineOnly(f, "force")
}

func (p *pkiFlags) check() error {
	if p.valid < time.Minute {
		return usagef("invalid --valid-for %v: must be at least 1m", p.valid)
	}
	return nil
}

func pkiInitCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "init", Short: "Create a certificate authority for a cluster", Args: exactly(0),
		Long: "Create a certificate authority (CA) in the directory --dir.\n\n" +
			"Files:\n" +
			"  ca.crt  the CA certificate; copy it to every member and client\n" +
			"  ca.key  the CA private key; do not copy it to members or clients, because it\n" +
			"          can be used to impersonate any member",
		Example: "  coordd pki init --cluster prod --dir prod-pki",
	}
	var p pkiFlags
	p.add(cmd, 10*365*24*time.Hour)
	cluster := cmd.Flags().String("cluster", "coordd", "cluster name; must match --cluster on the members")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := p.check(); err != nil {
			return err
		}
		a, pair, err := credentials.NewAuthority(*cluster, time.Now(), p.valid)
		if err != nil {
			return usagef("--cluster: %w", err)
		}
		if err := p.makeDir(); err != nil {
			return err
		}
		issued := issuedFiles{Cluster: *cluster, ValidUntil: a.NotAfter()}
		if err := p.write(&issued, authorityName, pair); err != nil {
			return err
		}
		return p.print(cmd, issued, fmt.Sprintf("created a CA for cluster %s, valid until %s\n"+
			"  %s  copy to every member and client\n  %s  keep secret and do not copy to members: "+
			"it can be used to impersonate any member\n"+
			"to issue a member certificate, run:\n  coordd pki issue%s --name n1 --host HOST,…\n",
			*cluster, dateText(issued.ValidUntil), issued.Certificate, issued.Key, p.dirFlag()))
	}
	return cmd
}

// hostName matches a DNS name that is valid in a certificate. It rejects ports, URLs and
// whitespace.
var hostName = regexp.MustCompile(
	`^(\*\.)?[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?(\.[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?)*$`)

func pkiIssueCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "issue", Short: "Issue a certificate for a member or client", Args: exactly(0),
		Long: "Issue a certificate and private key, signed by the CA in the directory --dir.\n" +
			"The files are NAME.crt and NAME.key for a member (--name), or NAME.client.crt\n" +
			"and NAME.client.key for a client (--client).\n\n" +
			"Peers do not verify the addresses in a member certificate. Use --host to list\n" +
			"the names and addresses that clients use for the NATS server and console;\n" +
			"localhost is always included. With --force and no --host, the new certificate\n" +
			"keeps the old certificate's hosts.",
		Example: "  coordd pki issue --name n1 --host 10.0.0.1,n1.example.org\n  coordd pki issue --client prometheus",
	}
	var p pkiFlags
	p.add(cmd, 365*24*time.Hour)
	f := cmd.Flags()
	member := f.String("name", "", "issue a member certificate; must match the member's --name")
	client := f.String("client", "", "issue a client certificate with this name")
	hosts := f.StringSlice("host", nil, "host names and IP addresses that clients use to reach the member")
	commandLineOnly(f, "name", "client", "host")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := p.check(); err != nil {
			return err
		}
		switch {
		case (*member == "") == (*client == ""):
			return usagef("specify either --name for a member or --client for a client")
		case *member == authorityName:
			return usagef("invalid --name %s: reserved for the CA's files; choose another name", *member)
		case *client != "" && len(*hosts) > 0:
			return usagef("--host cannot be combined with --client: it applies only to members")
		case *member != "" && f.Changed("host") && len(*hosts) == 0:
			// Remote clients would reject such a certificate.
			return usagef("--host: %w", config.ErrGivenEmpty)
		}
		for i, h := range *hosts {
			// Accept a bracketed IPv6 address.
			if ip := strings.Trim(h, "[]"); net.ParseIP(ip) != nil {
				(*hosts)[i] = ip
			} else if !hostName.MatchString(h) || natsconn.IsBrokenIP(h) {
				return usagef("invalid --host %q: must be a host name or an IP address", h)
			}
		}
		a, err := p.authority()
		if err != nil {
			return err
		}
		issued := issuedFiles{Cluster: a.Cluster(), Name: *member, Client: *client}
		file, kept := *member, ""
		if *member != "" {
			if p.force && !f.Changed("host") {
				if *hosts, err = hostsOf(p.path(file + ".crt")); err != nil {
					return err
				}
				kept = strings.Join(*hosts, ",")
			}
			*hosts = append(*hosts, loopbackHosts...)
		} else {
			file = *client + ".client"
		}
		now := time.Now()
		pair, err := a.Issue(credentials.Name{Cluster: a.Cluster(), Member: *member, Client: *client},
			*hosts, now, p.valid)
		if err != nil {
			return usagef("%w", err)
		}
		issued.ValidUntil = now.Add(p.valid)
		shortened := issued.ValidUntil.After(a.NotAfter())
		if shortened {
			issued.ValidUntil = a.NotAfter()
		}
		if err := p.write(&issued, file, pair); err != nil {
			return err
		}
		text := issued.instructions(p.path(authorityName + ".crt"))
		if kept != "" {
			text += "kept the hosts of the previous certificate: " + kept + "\n"
		}
		if shortened {
			text += "the certificate expires early, together with its CA; " +
				"rotate the CA before then, as described in docs/security.md\n"
		}
		issued.Hosts = *hosts
		return p.print(cmd, issued, text)
	}
	return cmd
}

// loopbackHosts lists the loopback names that every member certificate includes.
var loopbackHosts = []string{"localhost", "127.0.0.1", "::1"}

// hostsOf returns the hosts in a member certificate, excluding loopbackHosts. It returns nil if the
// file does not exist.
func hostsOf(path string) (hosts []string, err error) {
	text, err := files.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	chain, err := files.Certificates(text)
	if err != nil {
		return nil, localFailure(fmt.Errorf("failed to read the hosts from %s: %w; specify --host", path, err))
	}
	hosts = chain[0].DNSNames
	for _, ip := range chain[0].IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return slices.DeleteFunc(hosts, func(h string) bool { return slices.Contains(loopbackHosts, h) }), nil
}

// issuedFiles is the JSON output of `pki init` and `pki issue`.
type issuedFiles struct {
	Cluster     string    `json:"cluster"`
	Name        string    `json:"name"`
	Client      string    `json:"client"`
	Hosts       []string  `json:"hosts,omitempty"`
	Certificate string    `json:"certificate"`
	Key         string    `json:"key"`
	ValidUntil  time.Time `json:"valid_until"`
}

// instructions returns instructions for using the issued files.
func (i *issuedFiles) instructions(authority string) string {
	if i.Client != "" {
		return fmt.Sprintf("issued a certificate for client %s of cluster %s, valid until %s; use it with:\n"+
			"  --tls-cert %s --tls-key %s --tls-ca %s\n",
			i.Client, i.Cluster, dateText(i.ValidUntil), i.Certificate, i.Key, authority)
	}
	return fmt.Sprintf("issued a certificate for member %s of cluster %s, valid until %s; start the node with:\n"+
		"  --name %s --cluster %s --node-tls-cert %s --node-tls-key %s --node-tls-ca %s\n",
		i.Name, i.Cluster, dateText(i.ValidUntil), i.Name, i.Cluster, i.Certificate, i.Key, authority)
}

func dateText(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }

func (p *pkiFlags) path(file string) string { return filepath.Join(p.dir, file) }

// dirFlag returns the --dir flag for a suggested command, or "" if it has the default value.
func (p *pkiFlags) dirFlag() string {
	if p.dir == "pki" {
		return ""
	}
	return " --dir " + p.dir
}

func (p *pkiFlags) print(cmd *cobra.Command, issued issuedFiles, text string) error {
	if p.unsynced != nil {
		warningPrinter(cmd)(fmt.Sprintf("the new files may not survive a power failure: %v", p.unsynced))
	}
	if *p.format == outputText {
		_, err := fmt.Fprint(cmd.OutOrStdout(), text)
		return err
	}
	issued.ValidUntil = issued.ValidUntil.UTC().Truncate(time.Second)
	b, err := json.Marshal(issued)
	if err != nil {
		return err
	}
	return writeDocument(cmd.OutOrStdout(), *p.format, b)
}

// authority loads the CA that `pki init` created.
func (p *pkiFlags) authority() (*credentials.Authority, error) {
	cert, err := files.Read(p.path(authorityName + ".crt"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &failure{
			exit: exitError,
			code: coorddv1.CodeNotFound,
			err: fmt.Errorf("no CA found in %s; create one with `coordd pki init%s --cluster NAME`",
				p.dir, p.dirFlag()),
		}
	} else if err != nil {
		return nil, err
	}
	key, err := files.Read(p.path(authorityName + ".key"))
	if err != nil {
		return nil, err
	}
	a, err := credentials.ParseAuthority(credentials.Pair{Cert: cert, Key: key})
	if err != nil {
		return nil, localFailure(fmt.Errorf("invalid CA in %s: %w", p.dir, err))
	}
	if time.Now().After(a.NotAfter()) {
		return nil, localFailure(
			fmt.Errorf("the CA in %s expired on %s; create a new one with `coordd pki init --cluster %s --dir NEW`",
				p.dir, dateText(a.NotAfter()), a.Cluster()))
	}
	return a, nil
}

// write saves the certificate and the key (mode 0600), and records their paths in issued. It
// overwrites files only with --force.
func (p *pkiFlags) write(issued *issuedFiles, name string, pair credentials.Pair) error {
	issued.Certificate = p.path(name + ".crt")
	issued.Key = p.path(name + ".key")
	if !p.force {
		for _, path := range []string{issued.Key, issued.Certificate} {
			switch _, err := os.Lstat(path); {
			case err == nil:
				return localFailure(
					fmt.Errorf("%s already exists; use --force to overwrite it, or choose another --dir", path))
			case !errors.Is(err, fs.ErrNotExist):
				return localFailure(err)
			}
		}
	}
	err := p.unlessUnsynced(files.WriteFile(issued.Key, pair.Key, 0o600))
	if err == nil {
		err = p.unlessUnsynced(files.WriteFile(issued.Certificate, pair.Cert, 0o644))
	}
	if err == nil || p.force {
		return err
	}
	for _, path := range []string{issued.Key, issued.Certificate} { // a retry must not need --force
		if removeErr := os.Remove(path); !errors.Is(removeErr, fs.ErrNotExist) {
			err = errors.Join(err, removeErr)
		}
	}
	return err
}

func (p *pkiFlags) makeDir() error {
	if err := p.unlessUnsynced(files.MakeDir(p.dir)); err != nil {
		return err
	}
	return os.MkdirAll(p.dir, 0o700) // MakeDir stops at a parent that cannot be synced
}

// unlessUnsynced turns a directory that cannot be synced into a warning, because a CA is often kept
// on a shared folder or a removable disk.
func (p *pkiFlags) unlessUnsynced(err error) error {
	if !errors.Is(err, files.ErrCannotSync) {
		return err
	}
	p.unsynced = err
	return nil
}
