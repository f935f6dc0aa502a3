package cli

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/gateway/rolling"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

// defaultNATSURL is the address of a standalone node and the first `coordd dev` node.
const defaultNATSURL = "nats://127.0.0.1:4222"

// clientFlags are the flags shared by all commands that connect to a cluster.
type clientFlags struct {
	urls          []string
	prefix        string      // subject prefix, without the trailing dot
	urlFlag       *pflag.Flag // nil if urls was set explicitly
	namespace     string      // "" selects the user's namespace
	namespaceFlag *pflag.Flag // nil if namespace was set explicitly
	timeout       time.Duration
	timeoutFlag   *pflag.Flag // if nil, connect sets no deadline
	format        *outputFormat
	foundNothing  bool // the request succeeded, but its object does not exist
	listedNothing bool // the request succeeded, but its list is empty

	user, password, creds, nkey string
	tlsCA, tlsCert, tlsKey      string
}

// addClientFlags adds the client flags to cmd and its subcommands.
func addClientFlags(cmd *cobra.Command) *clientFlags {
	c := &clientFlags{}
	f := cmd.PersistentFlags()
	f.StringSliceVar(&c.urls, "nats-url", []string{defaultNATSURL},
		"NATS URLs of the cluster; if unset, ports 4223 and 4224 are also tried")
	c.urlFlag = f.Lookup("nats-url")
	f.StringVar(&c.prefix, "subject-prefix", "", "NATS subject prefix; must match the cluster's --subject-prefix")
	f.StringVar(&c.namespace, "namespace", "",
		`namespace for locks, sessions and sequences (default: the user's default namespace)`)
	c.namespaceFlag = f.Lookup("namespace")
	f.DurationVar(&c.timeout, "timeout", 5*time.Second,
		"timeout for connecting and for each request, including leader elections")
	c.timeoutFlag = f.Lookup("timeout")
	f.StringVar(&c.user, "user", "", "NATS user name")
	f.StringVar(&c.password, "password", "",
		"NATS password; prefer the environment variable, because command-line arguments are visible to other users")
	f.StringVar(&c.creds, "creds", "", "NATS credentials file")
	f.StringVar(&c.nkey, "nkey", "", "NATS NKey seed file")
	f.StringVar(&c.tlsCA, "tls-ca", "", "CA certificate file for verifying the NATS server")
	f.StringVar(&c.tlsCert, "tls-cert", "", "client certificate file for NATS; with --user, can replace the password")
	f.StringVar(&c.tlsKey, "tls-key", "", "client private key file for NATS")
	c.format = outputFlag(cmd, f)
	return c
}

// isDefault reports whether --nats-url is unset.
func (c *clientFlags) isDefault() bool { return c.urlFlag != nil && !c.urlFlag.Changed }

// servers returns the URLs to try. The default list includes the other `coordd dev` nodes, in case
// the first node is down. Credentials are never sent to these fallback addresses.
func (c *clientFlags) servers() []string {
	hasCredentials := c.user != "" || c.password != "" || c.creds != "" || c.nkey != ""
	if !c.isDefault() || hasCredentials {
		return c.urls
	}
	return []string{defaultNATSURL, "nats://127.0.0.1:4223", "nats://127.0.0.1:4224"}
}

// orderOptions disables shuffling of the default URLs, so that port 4222 is tried first.
func (c *clientFlags) orderOptions() []nats.Option {
	if c.isDefault() {
		return []nats.Option{nats.DontRandomize()}
	}
	return nil
}

// server formats the URLs for messages, without credentials.
func (c *clientFlags) server() string { return natsconn.WithoutUsers(strings.Join(c.servers(), ",")) }

// check validates the flags.
func (c *clientFlags) check() error {
	if c.timeout <= 0 {
		return usagef("invalid --timeout %v: must be positive", c.timeout)
	}
	var err error
	if c.urls, err = natsconn.ParseURLs(strings.Join(c.urls, ",")); err != nil {
		err = usagef("--nats-url: %w", err)
		if errors.Is(err, natsconn.ErrUser) {
			err = usagef("%w; alternatively, use --user and --password", err)
		}
		return err
	}
	if err := subjects.CheckPrefix(c.prefix); err != nil {
		return usagef("invalid --subject-prefix %q: %w", c.prefix, err)
	}
	hasNamespace := c.namespace != "" || c.namespaceFlag != nil && c.namespaceFlag.Changed
	if err := subjects.CheckNamespace(c.namespace); hasNamespace && err != nil {
		return usagef("invalid --namespace: %v", err)
	}
	if len(c.user) > 1024 { // NATS silently closes a connection whose CONNECT line is too long
		return usagef("invalid --user: %d bytes exceeds the limit of 1024", len(c.user))
	}
	if (c.tlsCert == "") != (c.tlsKey == "") {
		return usagef("--tls-cert and --tls-key must be set together")
	}
	return nil
}

// credentials returns the NATS options for authentication and TLS.
func (c *clientFlags) credentials() (opts []nats.Option, err error) {
	if _, err := clientTLS(c.tlsCA, c.tlsCert, c.tlsKey); err != nil {
		return nil, err
	}
	if c.user != "" || c.password != "" {
		opts = append(opts, nats.UserInfo(c.user, c.password))
	}
	if c.creds != "" {
		o, err := natsconn.Credentials(c.creds, readInput)
		if err != nil {
			return nil, fmt.Errorf("--creds: %w", err)
		}
		opts = append(opts, o)
	}
	if c.nkey != "" {
		o, err := natsconn.NKey(c.nkey, readInput)
		if err != nil {
			return nil, fmt.Errorf("--nkey: %w", err)
		}
		opts = append(opts, o)
	}
	if c.tlsCA != "" || c.tlsCert != "" {
		opts = append(opts, c.configureTLS)
	}
	return opts, nil
}

// configureTLS reloads --tls-ca, --tls-cert and --tls-key on every connection attempt, because
// certificates may be rotated while a lock is held.
func (c *clientFlags) configureTLS(o *nats.Options) error {
	o.Secure = true
	if c.tlsCA != "" {
		o.RootCAsCB = func() (*x509.CertPool, error) {
			cfg, err := clientTLS(c.tlsCA, "", "")
			if err != nil {
				return nil, err
			}
			return cfg.RootCAs, nil
		}
	}
	if c.tlsCert != "" {
		o.TLSCertCB = func() (tls.Certificate, error) {
			cfg, err := clientTLS("", c.tlsCert, c.tlsKey)
			if err != nil {
				return tls.Certificate{}, err
			}
			return cfg.Certificates[0], nil
		}
	}
	return nil
}

// connect returns a client that is connected to the cluster.
func (c *clientFlags) connect(ctx context.Context, opts ...client.Option) (*client.Client, error) {
	credentials, err := c.credentials()
	if err != nil {
		return nil, err
	}
	if c.namespace != "" {
		opts = append([]client.Option{client.WithNamespace(c.namespace)}, opts...)
	}
	opts = append([]client.Option{client.WithSubjectPrefix(c.prefix),
		client.WithTimeout(c.timeout), client.WithNATSOptions(append(credentials, c.orderOptions()...)...)}, opts...)
	defer c.showConnecting()()
	parent := ctx
	// By default, allow more time for a server that is busy accepting clients.
	if c.timeoutFlag != nil && c.timeoutFlag.Changed {
		var cancel context.CancelFunc
		// Let the client time out first: its error is more specific.
		ctx, cancel = context.WithTimeout(ctx, c.timeout+200*time.Millisecond)
		defer cancel()
	}
	cl, err := client.Connect(ctx, strings.Join(c.servers(), ","), opts...)
	if err != nil {
		if parent.Err() != nil {
			return nil, context.Cause(parent)
		}
		failure := c.connectFailure(err)
		if isTransientConnectError(err) {
			failure = transientConnectError{failure}
		}
		return nil, failure
	}
	return cl, nil
}

// withClient connects, calls do, and maps its error to an exit code.
func (c *clientFlags) withClient(cmd *cobra.Command, do func(*client.Client) error) error {
	return c.withClientFrom(cmd, c.connect, do)
}

// withClientFrom is like withClient, with a custom connect function.
func (c *clientFlags) withClientFrom(
	cmd *cobra.Command, connect func(context.Context, ...client.Option) (*client.Client, error),
	do func(*client.Client) error,
) error {
	if err := c.check(); err != nil {
		return err
	}
	ctx := cmd.Context()
	var lookedUp atomic.Pointer[natsconn.Namespaces]
	cl, err := connect(callopt.With(ctx, func(o *callopt.Options) { o.OnLookup = lookedUp.Store }))
	if err != nil {
		return err
	}
	defer closeWithTimeout(cl)
	if err = do(cl); err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return c.noteNamespace(cmd, cl, lookedUp.Load(), c.clientFailure(ctx, cl, err))
}

// runRequest connects, calls request, and prints the response. Text output is formatted by the text
// function. JSON and YAML output omits the fields listed in omitFields.
func runRequest[R proto.Message](
	c *clientFlags, cmd *cobra.Command, request func(context.Context, *client.Operator) (R, error), text func(R) error,
	omitFields ...string,
) error {
	return c.withClient(cmd, func(cl *client.Client) error {
		m, err := request(cmd.Context(), cl.Operator())
		if err != nil {
			return err
		}
		c.foundNothing = describesNothing(m)
		if *c.format == outputText {
			return text(m)
		}
		doc, err := document.From(m, omitFields...)
		if err != nil {
			return err
		}
		return writeDocument(cmd.OutOrStdout(), *c.format, doc)
	})
}

// read sends req and returns the decoded response.
func read[R proto.Message](
	ctx context.Context, o *client.Operator, v *verb.Spec, name string, req proto.Message, response R,
) (R, error) {
	return response, rolling.Read(ctx, o, v, name, req, response)
}

// closeWithTimeout closes a client with a short timeout. If the cluster is unreachable, the
// client's sessions are left to expire, so they must not hold anything important.
func closeWithTimeout(cl *client.Client) {
	closed := make(chan struct{})
	go func() { // may run until the process exits
		defer close(closed)
		_ = cl.Close()
	}()
	select {
	case <-closed:
	case <-time.After(500 * time.Millisecond):
	}
}

// showConnecting shows a progress line on the terminal until stop is called.
func (c *clientFlags) showConnecting() (stop func()) {
	if c.format == nil { // completion and helper processes show no progress
		return func() {}
	}
	return progressOn(os.Stderr, *c.format).showWaiting("connecting to " + c.server())
}

// connectFailure explains why the connection to each server failed.
func (c *clientFlags) connectFailure(err error) error {
	var dialErr *natsconn.DialError
	if !errors.As(err, &dialErr) {
		return unreachablef("failed to connect to %s: %w", c.server(), err)
	}
	groups := dialErr.Groups()
	f := c.explain(&groups[0])
	if c.isDefault() { // do not mention the fallback URLs
		return f
	}
	for _, other := range groups[1:] {
		f.err = fmt.Errorf("%w; %s: %s", f.err, other.URL, other.Describe())
	}
	return f
}

// explain converts a connection fault into an error with a remedy and an exit code.
func (c *clientFlags) explain(at *natsconn.Fault) *failure {
	f := &failure{exit: exitUnreachable, code: coorddv1.CodeTimeout}
	switch at.Kind {
	case natsconn.Denied:
		f.exit = exitDenied
		f.code = coorddv1.CodeDenied
		f.err = fmt.Errorf("authentication failed at %s: %w; %s", at.URL, at.Err, c.loginAdvice())
	case natsconn.Untrusted:
		f.err = untrustedServerAdvice(at.URL, c.tlsCA, at.Err)
	case natsconn.Plain:
		f.err = fmt.Errorf("%s does not support TLS, which --tls-ca, --tls-cert and tls:// require: %w", at.URL, at.Err)
	case natsconn.Absent:
		f.err = fmt.Errorf("failed to connect to %s; check that coordd is running and that --nats-url is correct, "+
			"or start a local cluster with `coordd dev`", at.URL)
	case natsconn.Silent:
		f.err = fmt.Errorf("timed out waiting for a NATS greeting from %s; "+
			"the node may be hung, or --nats-url may point to another port, such as its --http-listen", at.URL)
	case natsconn.NotNATS:
		f.err = fmt.Errorf("the server at %s does not speak NATS; --nats-url may point to another port, "+
			"such as a node's --http-listen", at.URL)
	case natsconn.Unknown:
		f.err = fmt.Errorf("failed to resolve the host name in %s; check --nats-url", at.URL)
	default:
		f.err = fmt.Errorf("failed to connect to %s: %s", at.URL, at.Describe())
	}
	if at.Kind == natsconn.Absent && serviceURL.MatchString(at.URL) {
		f.err = fmt.Errorf(
			"failed to connect to %s; a Kubernetes Service needs a ready pod, and no pod is ready without a quorum: "+
				"run `kubectl exec POD -- coordd status`", at.URL)
	}
	return f
}

// loginAdvice returns the remedy for a rejected login.
func (c *clientFlags) loginAdvice() string {
	const check = "check --user and $COORDD_PASSWORD, --creds or --nkey"
	switch {
	case c.creds != "" || c.nkey != "":
		return check
	case c.tlsCert == "" && c.user == "" && c.password == "":
		return "no credentials were provided; " + check
	case c.tlsCert == "":
		return check
	case c.password != "":
		return check + "; a certificate user must not send a password"
	case c.user == "":
		return "a certificate login also requires --user"
	}
	if cfg, err := clientTLS("", c.tlsCert, c.tlsKey); err == nil {
		if end := cfg.Certificates[0].Leaf.NotAfter; time.Now().After(end) {
			return fmt.Sprintf("--tls-cert %s expired on %s", c.tlsCert, end.Format(time.RFC3339))
		}
	}
	return fmt.Sprintf("check that user %s lists a name of --tls-cert and that the node trusts its CA, "+
		"or set $COORDD_PASSWORD", c.user)
}

// serviceURL matches the URL of a Kubernetes Service, but not that of a pod.
var serviceURL = regexp.MustCompile(`://[\w-]+\.[\w-]+\.svc([.:]|$)`)

// retry calls f until it succeeds, returns retryable == false, or ctx is done. The backoff doubles
// up to 100 ms.
func retry(ctx context.Context, f func() (retryable bool, err error)) error {
	for backoff := 5 * time.Millisecond; ; backoff = min(2*backoff, 100*time.Millisecond) {
		retryable, err := f()
		if err == nil || !retryable {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(backoff):
		}
	}
}
