package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/base/scalar"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func checkCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Check the local node, a disk, a users file or the cluster",
		Long: "Check whether the node on this host is ready to serve requests. Use this as the\n" +
			"health check of a container or systemd unit.\n\n" +
			"Without --http-url, the node's address is read from the http-listen setting in\n" +
			"the environment or the --config file. With TLS, node-tls-ca is read as well.\n" +
			"No flags are needed inside a node's container.\n\n" +
			"Exit codes:\n" +
			"  0  the node is ready\n" +
			"  1  the node is not ready; the output shows the failed checks\n" +
			"  5  the node is unreachable",
		Example: "  # Check the local node\n" +
			"  coordd check\n\n" +
			"  # Check a node at a specific address\n" +
			"  coordd check --http-url http://127.0.0.1:8412 -o json",
		Args: unknownCommand, Annotations: map[string]string{annotationNodeFile: "serve"},
	}
	var n nodeProbe
	f := cmd.Flags()
	f.StringVar(&n.url, "http-url", "",
		"HTTP URL of the node (default from the local node's settings, or http://"+config.DefaultHTTPListen+")")
	f.DurationVar(&n.timeout, "timeout", 5*time.Second, "request timeout")
	f.StringVar(&n.tlsCA, "tls-ca", "", "CA certificate file for verifying the node")
	f.StringVar(&n.tlsCert, "tls-cert", "", "client certificate file")
	f.StringVar(&n.tlsKey, "tls-key", "", "client private key file")
	format := outputFlag(cmd, f)
	cmd.AddCommand(checkDiskCommand(), checkClusterCommand(), checkUsersCommand())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if n.timeout <= 0 {
			return usagef("invalid --timeout %v: must be positive", n.timeout)
		}
		// Ignore a list of URLs in the environment: the Python and JavaScript clients use the same
		// variable to list all nodes.
		ignored := !onCommandLine(f.Lookup("http-url")) && strings.Contains(n.url, ",")
		if ignored {
			n.url = ""
		}
		var fileErr error
		if n.url == "" {
			if fileErr = n.findNode(configPath(cmd.Flags(), os.Getenv)); n.url == "" {
				return fileErr
			}
		}
		report, err := n.fetch(cmd.Context())
		if err != nil && ignored {
			err = fmt.Errorf("%w; this command checks one node, so it ignored the list of URLs in http-url", err)
		}
		if err != nil && fileErr != nil {
			// An invalid configuration file does not make a running node unhealthy, but it may
			// explain why the node was not found.
			return unreachablef("%w; the node's address may be in the configuration file, which failed to load: %w",
				err, fileErr)
		}
		if err != nil {
			return err
		}
		return report.print(cmd, *format, report)
	}
	return cmd
}

// nodeProbe queries the readiness endpoint of one node.
type nodeProbe struct {
	url                    string
	timeout                time.Duration
	tlsCA, tlsCert, tlsKey string
}

// findNode sets n.url from the settings of `serve`. If n.url remains empty, the error is fatal.
// Otherwise an error only means that the configuration file could not be read.
func (n *nodeProbe) findNode(path string) error {
	var file map[string]setting
	var err error
	if path != "" {
		file, err = readSettings(path)
	}
	given := func(name string) string {
		if v := os.Getenv(envName(name)); v != "" {
			return strings.TrimSpace(v)
		}
		return strings.TrimSpace(strings.Join(file[name].values, ","))
	}
	listen := orDefault(given("http-listen"), config.DefaultHTTPListen)
	// Do not fall back to the default address, which could belong to another node.
	if err := config.CheckAddress(listen, true); err != nil {
		return usagef("http-listen: %w; correct the setting or use --http-url", err)
	}
	host, port, _ := net.SplitHostPort(listen) // validated above
	ip, _ := netip.ParseAddr(host)
	insecure, _ := scalar.Bool(given("insecure")) // an invalid value counts as false
	switch {
	case host == "", ip.IsUnspecified():
		host = "127.0.0.1"
	case host != "localhost" && !ip.IsLoopback() && given("node-tls-cert") != "" && !insecure:
		// Use TLS only for non-loopback addresses. On loopback the node also serves plain HTTP,
		// which avoids certificate name mismatches.
		n.url = "https://" + net.JoinHostPort(host, port)
		if n.tlsCA == "" {
			n.tlsCA = given("node-tls-ca")
		}
		return err
	}
	n.url = "http://" + net.JoinHostPort(host, port)
	return err
}

// fetch returns the node's readiness checks.
func (n *nodeProbe) fetch(ctx context.Context) (*checkReport, error) {
	n.url = strings.TrimSpace(n.url)
	if !strings.Contains(n.url, "://") {
		n.url = "http://" + n.url
	}
	if err := natsconn.CheckURL(n.url, "http://"+config.DefaultHTTPListen, "http", "https"); err != nil {
		return nil, usagef("--http-url: %w", err)
	}
	base, err := url.Parse(n.url)
	if err != nil {
		return nil, usagef("invalid --http-url %q: not a URL", natsconn.Redact(n.url))
	}
	n.url = natsconn.Redact(n.url) // only used in messages from here on
	log.SetOutput(io.Discard)      // silence net/http's logging of unsolicited responses
	// Bypass proxies, whose own responses would be mistaken for the node's.
	transport := &http.Transport{DisableKeepAlives: true}
	if base.Scheme == "https" {
		if transport.TLSClientConfig, err = clientTLS(n.tlsCA, n.tlsCert, n.tlsKey); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, n.timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base.JoinPath("readyz").String()+"?verbose", nil)
	if err != nil {
		return nil, usagef("--http-url: %w", err)
	}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return nil, n.explainNoResponse(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	if err != nil {
		return nil, n.explainNoResponse(err)
	}
	if requiresTLS(resp, body) {
		return nil, unreachablef("the node at %s requires TLS; use https:// in --http-url, and set --tls-ca", n.url)
	}
	report, complete := readReadiness(string(body))
	if !complete || resp.StatusCode != map[checkResult]int{checkOK: http.StatusOK,
		checkFail: http.StatusServiceUnavailable}[report.Result] {
		return nil, unreachablef("unexpected response from %s (%q): not a coordd node; "+
			"set --http-url to the node's --http-listen address", n.url, resp.Status)
	}
	return report, nil
}

// explainNoResponse describes a failed request, without the URL prefix that net/http adds to
// errors.
func (n *nodeProbe) explainNoResponse(err error) error {
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err
	}
	switch {
	case natsconn.IsUntrusted(err):
		return untrustedServerAdvice(n.url, n.tlsCA, err)
	case errors.Is(err, context.DeadlineExceeded):
		return unreachablef("request to %s timed out after %v", n.url, n.timeout)
	case errors.Is(err, http.ErrSchemeMismatch):
		return unreachablef("the server at %s does not use TLS; use http:// in --http-url", n.url)
	case isNotHTTP(err):
		return unreachablef("the server at %s does not speak HTTP; set --http-url to the node's --http-listen address",
			n.url)
	}
	// The certificate has expired or was issued for another host.
	if verifyErr := (*tls.CertificateVerificationError)(nil); errors.As(err, &verifyErr) {
		return unreachablef("failed to verify the certificate of %s: %w", n.url, verifyErr.Err)
	}
	return unreachablef("failed to connect to %s: %w; "+
		"check that the node is running and that --http-url matches its --http-listen", n.url, err)
}

// readinessAdvice has the remedies for failed checks. /readyz is public, so the node does not name
// the members that are down.
var readinessAdvice = map[string]string{
	"read": "if this persists, the cluster has no quorum or this node is partitioned; " +
		"`coordd check cluster` shows the cause, and needs no leader",
}

// readReadiness parses the body of /readyz, whose lines are "[+]name ok" or "[-]name failed:
// reason". complete reports whether the body ends with a node's summary line. The body may come
// from any server, so all text is escaped before it reaches the terminal.
func readReadiness(body string) (r *checkReport, complete bool) {
	r = &checkReport{Checks: []namedCheck{}}
	for line := range strings.Lines(body) {
		line = strings.TrimSpace(line)
		if name, ok := strings.CutPrefix(line, "[+]"); ok {
			name, _, _ = strings.Cut(name, " ")
			r.add(columnText(name), checkOK, "", "")
		} else if failed, ok := strings.CutPrefix(line, "[-]"); ok {
			name, reason, _ := strings.Cut(failed, " failed: ")
			r.add(columnText(name), checkFail, escapeControls(reason), readinessAdvice[name])
		}
	}
	return r, strings.HasSuffix(body, "\nreadyz check passed\n") || strings.HasSuffix(body, "\nreadyz check failed\n")
}

// escapeControls replaces unprintable characters, such as terminal escapes, with Go escape
// sequences.
func escapeControls(s string) string {
	var b strings.Builder
	for _, r := range s {
		if strconv.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}

// requiresTLS reports whether a node rejected a request because the request did not use TLS.
func requiresTLS(resp *http.Response, body []byte) bool {
	if reason := resp.Header.Get(verb.HeaderReason); reason != "" {
		return reason == verb.ReasonTLSRequired
	}
	const legacyBody = "HTTPS required" // releases up to 0.3.0 send no reason
	return resp.StatusCode == http.StatusBadRequest && strings.HasPrefix(string(body), legacyBody)
}
