//go:build e2e

package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// shippedConfig is a proxy configuration in deploy/.
type shippedConfig struct{ program, file string }

var (
	plainConfigs = []shippedConfig{{"nginx", "coordd.conf"}, {"haproxy", "coordd.cfg"}}
	tlsConfigs   = []shippedConfig{{"nginx", "coordd-tls.conf"}, {"haproxy", "coordd-tls.cfg"}}
)

func (c shippedConfig) String() string { return c.program + "/" + c.file }

func (c shippedConfig) tls() bool { return strings.Contains(c.file, "-tls") }

// These main configurations stand in for the host's. Their timeouts are far too short, so tests
// fail unless the shipped configuration overrides them.
const (
	nginxMain = `daemon off; master_process off; pid DIR/nginx.pid; error_log stderr warn;
events {}
http {
    access_log off;
    client_body_temp_path DIR/body; proxy_temp_path DIR/proxy; fastcgi_temp_path DIR/fastcgi;
    uwsgi_temp_path DIR/uwsgi; scgi_temp_path DIR/scgi;
    proxy_read_timeout 1ms;
    include DIR/%s;
}
`
	haproxyMain = `defaults
    timeout connect 1
    timeout client 1
    timeout server 1
`
)

// balancer is a running nginx or HAProxy.
type balancer struct {
	addr, url string
	client    *http.Client // opens a connection per request, so it never resends one
}

// install copies the program's shipped files to dir. Only addresses and paths are replaced.
func (c shippedConfig) install(t *testing.T, dir, pki, addr string, nodes []string) {
	t.Helper()
	local := strings.NewReplacer("10.0.0.10:80", addr, "10.0.0.10:443", addr,
		"10.0.0.1:8411", nodes[0], "10.0.0.2:8411", nodes[1], "10.0.0.3:8411", nodes[2],
		"/etc/nginx/snippets", dir, "/etc/coordd", pki)
	shipped := filepath.Join(testenv.Root(t), "deploy", c.program)
	files, err := os.ReadDir(shipped)
	testenv.Must(t, err)
	for _, f := range files {
		text, err := os.ReadFile(filepath.Join(shipped, f.Name()))
		testenv.Must(t, err)
		testenv.Must(t, os.WriteFile(filepath.Join(dir, f.Name()), []byte(local.Replace(string(text))), 0o600))
	}
}

// main returns the text of the file "main" in dir.
func (c shippedConfig) main(dir string) string {
	if c.program == "nginx" {
		return strings.ReplaceAll(fmt.Sprintf(nginxMain, c.file), "DIR", dir)
	}
	return haproxyMain
}

// command runs the program with the files in dir.
func (c shippedConfig) command(dir string, flags ...string) *exec.Cmd {
	main := filepath.Join(dir, "main")
	args := []string{"-db", "-dW", "-f", main, "-f", filepath.Join(dir, c.file)}
	if c.program == "nginx" {
		args = []string{"-e", "stderr", "-c", main}
	}
	program, err := exec.LookPath(c.program)
	if err != nil {
		program = "/usr/sbin/" + c.program // only root has this directory in PATH
	}
	return exec.Command(program, append(args, flags...)...)
}

// startBalancer runs a shipped configuration in front of three nodes. pki is the result of
// issueCertificates, or empty for a configuration without TLS.
func startBalancer(t *testing.T, config shippedConfig, pki string, nodes []string) *balancer {
	t.Helper()
	dir, addr := t.TempDir(), testenv.Addresses(t, 1)[0]
	config.install(t, dir, pki, addr, nodes)
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "main"), []byte(config.main(dir)), 0o600))
	p := testenv.Start(t, config.command(dir))
	testenv.Must(t, testenv.Poll(config.program+" to listen", func() error {
		if !p.Running() {
			t.Fatalf("%s exited", config.program)
		}
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	}))

	transport := &http.Transport{DisableKeepAlives: true}
	b := &balancer{addr: addr, url: "http://" + addr, client: &http.Client{Transport: transport, Timeout: testenv.Timeout}}
	if config.tls() {
		ca, err := os.ReadFile(filepath.Join(pki, "ca.crt"))
		testenv.Must(t, err)
		b.url, transport.TLSClientConfig = "https://"+addr, &tls.Config{RootCAs: x509.NewCertPool()}
		transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(ca)
	}
	return b
}

// issueCertificates returns a directory with a CA and with certificates for n1 to n3 and for the
// proxy.
func issueCertificates(t *testing.T, bin string) string {
	t.Helper()
	dir := t.TempDir()
	testenv.Must(t, system(bin, "pki", "init", "--dir", dir, "--cluster", "e2e"))
	for _, name := range []string{"n1", "n2", "n3"} {
		testenv.Must(t, system(bin, "pki", "issue", "--dir", dir, "--name", name, "--host", "127.0.0.1,coordd.internal"))
	}
	testenv.Must(t, system(bin, "pki", "issue", "--dir", dir, "--name", "proxy", "--host", "127.0.0.1"))
	var pem []byte
	for _, file := range []string{"proxy.crt", "proxy.key"} {
		part, err := os.ReadFile(filepath.Join(dir, file))
		testenv.Must(t, err)
		pem = append(pem, part...)
	}
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "proxy.pem"), pem, 0o600))
	return dir
}

// httpAddrs returns the HTTP addresses of the nodes.
func (c *cluster) httpAddrs() (addrs []string) {
	for _, nd := range c.Members {
		addrs = append(addrs, nd.HTTP)
	}
	return addrs
}
