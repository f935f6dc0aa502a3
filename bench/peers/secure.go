package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// The users of a secure cluster. Only appUser generates load. adminUser finds the leader and sets
// the cluster up; etcd prescribes its name.
const (
	appUser   = "app"
	adminUser = "root"
	password  = "peerbench-password"
)

// issueCertificates creates a CA and a certificate for each of three nodes, as docs/security.md
// describes. All systems use the same kind of certificate.
func (p *procs) issueCertificates() error {
	commands := [][]string{{"pki", "init", "--cluster", "peerbench"}}
	for n := range 3 {
		commands = append(commands,
			[]string{"pki", "issue", "--name", fmt.Sprintf("n%d", n), "--host", "127.0.0.1," + proxyHost})
	}
	for _, args := range commands {
		if err := p.runCoordd(args...); err != nil {
			return err
		}
	}
	var err error
	p.tls, err = trusting(p.caFile())
	return err
}

func (p *procs) runCoordd(args ...string) error {
	c := exec.Command(binPath("coordd"), args...)
	c.Dir = p.dir
	if output, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("coordd %s %s failed: %w: %s", args[0], args[1], err, bytes.TrimSpace(output))
	}
	return nil
}

func (p *procs) secure() bool { return p.tls != nil }

func (p *procs) caFile() string { return filepath.Join(p.dir, "pki", "ca.crt") }

// keyPair returns the files of a node's certificate and key.
func (p *procs) keyPair(node int) (cert, key string) {
	base := filepath.Join(p.dir, "pki", fmt.Sprintf("n%d", node))
	return base + ".crt", base + ".key"
}

// url returns the URL of an address that serves HTTP or gRPC.
func (p *procs) url(addr string) string {
	if p.secure() {
		return "https://" + addr
	}
	return "http://" + addr
}

// trusting returns a client's configuration for servers with certificates from a CA.
func trusting(caFile string) (*tls.Config, error) {
	ca, err := os.ReadFile(caFile)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(ca) {
		return nil, fmt.Errorf("%s contains no certificate", caFile)
	}
	return &tls.Config{RootCAs: roots}, nil
}
