package cli

import (
	"context"
	"crypto/tls"
	"errors"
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

	"github.com/coordd/coordd/internal/config"
	"github.com/coordd/coordd/internal/natsconn"
)

func checkCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Ask the node on this machine whether it is ready",
		Long: "Ask the node on this machine for its checks, as the health check of a container or a unit does. Exit code 0: it is\n" +
			"ready; 1: it is not, and which check says why; 5: nobody answers.\n\n" +
			"Without --http-url it finds the node by what `serve` was given in the environment and in the file of --config:\n" +
			"http-listen, and with TLS node-tls-ca. In a container of a node nothing needs to be said.",
		Example: "  coordd check\n  coordd check --http-url http://127.0.0.1:8412 -o json",
		Args:    unknownCommand, Annotations: map[string]string{annotationNodeFile: "serve"},
	}
	var n nodeProbe
	f := cmd.Flags()
	f.StringVar(&n.url, "http-url", "", "HTTP address of the node (default that of `serve` here, else http://"+config.DefaultHTTPListen+")")
	f.DurationVar(&n.timeout, "timeout", 5*time.Second, "how long the answer may take")
	f.StringVar(&n.tlsCA, "tls-ca", "", "file with the authority of the node's certificate")
	f.StringVar(&n.tlsCert, "tls-cert", "", "file with a client certificate")
	f.StringVar(&n.tlsKey, "tls-key", "", "file with the client certificate's key")
	format := outputFlag(cmd, f)
	cmd.AddCommand(checkDiskCommand(), checkClusterCommand())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if n.timeout <= 0 {
			return usagef("--timeout: %v is not positive", n.timeout)
		}
		// The Python and JavaScript clients read a list of all nodes from the same variable.
		if !onCommandLine(f.Lookup("http-url")) && strings.Contains(n.url, ",") {
			n.url = ""
		}
		var fileErr error
		if n.url == "" {
			if fileErr = n.findNode(configPath(cmd.Flags(), os.Getenv)); n.url == "" {
				return fileErr
			}
		}
		report, err := n.fetch(cmd.Context())
		if err != nil && fileErr != nil {
			// A file that was changed since is no reason to call a running node unhealthy, but may be why it isn't found.
			return unreachablef("%w; its address may be in the configuration, and that can't be read: %w", err, fileErr)
		}
		if err != nil {
			return err
		}
		return report.print(cmd, *format, report)
	}
	return cmd
}

// nodeProbe asks one node for its readiness.
type nodeProbe struct {
	url                    string
	timeout                time.Duration
	tlsCA, tlsCert, tlsKey string
}

// findNode takes from the settings of `serve` where the node on this machine answers. Without a URL after it there is no way
// to go on; else an error is only about the file.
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
	listen := orText(given("http-listen"), config.DefaultHTTPListen)
	if err := config.CheckAddress(listen, true); err != nil { // another address may be another node's
		return usagef("http-listen: %w; correct it, or give --http-url", err)
	}
	host, port, _ := net.SplitHostPort(listen) // it was checked
	ip, _ := netip.ParseAddr(host)
	truth, _ := truthText(given("insecure")) // what can't be read is no yes
	insecure := truth == "true"
	switch {
	case host == "", ip.IsUnspecified():
		host = "127.0.0.1"
	case host != "localhost" && !ip.IsLoopback() && given("node-tls-cert") != "" && !insecure:
		// On the loopback it answers without TLS too, and needs no name in a certificate.
		n.url = "https://" + net.JoinHostPort(host, port)
		if n.tlsCA == "" {
			n.tlsCA = given("node-tls-ca")
		}
		return err
	}
	n.url = "http://" + net.JoinHostPort(host, port)
	return err
}

// fetch returns what the node says of itself.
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
		return nil, usagef("--http-url: %q is not a URL", natsconn.Redact(n.url))
	}
	n.url = natsconn.Redact(n.url) // from here on it is for messages
	log.SetOutput(io.Discard)      // net/http logs there what a server says unasked
	// No proxy: it would answer for itself.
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
	report, whole := readReadiness(string(body))
	if !whole || resp.StatusCode != map[checkResult]int{checkOK: http.StatusOK, checkFail: http.StatusServiceUnavailable}[report.Result] {
		return nil, unreachablef("%s answers %q, which is not how a node of coordd answers; is this its --http-listen?", n.url, resp.Status)
	}
	return report, nil
}

// explainNoResponse says why there is none, without the URL that Go's HTTP client puts before each error.
func (n *nodeProbe) explainNoResponse(err error) error {
	var u *url.Error
	if errors.As(err, &u) {
		err = u.Err
	}
	switch {
	case isUntrustedServer(err):
		return untrustedServerAdvice(n.url, n.tlsCA, err)
	case errors.Is(err, context.DeadlineExceeded):
		return unreachablef("%s did not answer within %v", n.url, n.timeout)
	case errors.Is(err, http.ErrSchemeMismatch):
		return unreachablef("what answers at %s has no TLS: write http:// (--http-url)", n.url)
	case strings.Contains(err.Error(), "malformed HTTP"), strings.Contains(err.Error(), "readLoopPeekFail"):
		// It said something else, or spoke first, as NATS does. net/http has no types for these.
		return unreachablef("what answers at %s is no node: it does not speak HTTP; is this its --http-listen? (--http-url)", n.url)
	}
	if bad := (*tls.CertificateVerificationError)(nil); errors.As(err, &bad) { // it has ended, or is for another host
		return unreachablef("%s answers, and its certificate does not hold: %w", n.url, bad.Err)
	}
	return unreachablef("no node answers at %s: %w; does it run, and is this its --http-listen? (--http-url)", n.url, err)
}

// readReadiness reads the lines of /readyz: [+]name ok, or [-]name failed: why. The last one closes the answer of a node. What
// a stranger says instead may hold anything, so that nothing reaches the terminal as it is.
func readReadiness(body string) (r *checkReport, whole bool) {
	r = &checkReport{Checks: []namedCheck{}}
	for line := range strings.Lines(body) {
		line = strings.TrimSpace(line)
		if name, ok := strings.CutPrefix(line, "[+]"); ok {
			name, _, _ = strings.Cut(name, " ")
			r.add(columnText(name), checkOK, "", "")
		} else if failed, ok := strings.CutPrefix(line, "[-]"); ok {
			name, why, _ := strings.Cut(failed, " failed: ")
			r.add(columnText(name), checkFail, escapeControls(why), "")
		}
	}
	return r, strings.HasSuffix(body, "\nreadyz check passed\n") || strings.HasSuffix(body, "\nreadyz check failed\n")
}

// escapeControls writes what can't be seen, such as a terminal's escapes, as Go does between quotes.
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
