package natsconn

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http/httptest"
	"strings"
	"testing"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
)

func startNATS(t *testing.T, opt *natsserver.Options) string {
	t.Helper()
	opt.Host = "127.0.0.1"
	opt.Port = natsserver.RANDOM_PORT
	opt.NoSigs = true
	s, err := natsserver.NewServer(opt)
	testenv.Must(t, err)
	s.Start()
	t.Cleanup(s.WaitForShutdown)
	t.Cleanup(s.Shutdown)
	if !s.ReadyForConnections(testenv.Timeout) {
		t.Fatal("ReadyForConnections returned false, want true")
	}
	return "nats://" + s.Addr().String()
}

func connect(t *testing.T, url string, options ...nats.Option) (*nats.Conn, error) {
	nc, err := nats.Connect(url, append(options, nats.Timeout(testenv.Timeout), nats.NoReconnect())...)
	t.Cleanup(nc.Close)
	return nc, err
}

func wantMatch(t *testing.T, name string, matches func(error) bool, err error) {
	t.Helper()
	if err == nil || !matches(err) {
		t.Errorf("%s does not recognize the error %q, want a match; update nats_private.go", name, err)
	}
}

func TestNATSPermissionErrorsNameOperationAndSubject(t *testing.T) {
	t.Parallel()
	none := &natsserver.SubjectPermission{Deny: []string{">"}}
	url := startNATS(t, &natsserver.Options{Users: []*natsserver.User{
		{Username: "u", Password: "p", Permissions: &natsserver.Permissions{Publish: none, Subscribe: none}},
	}})
	nc, err := connect(t, url, nats.UserInfo("u", "p"), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	testenv.Must(t, err)
	const subject = "_INBOX.Mixed"
	denies := func(err error) bool { return Denies(err, `"`+subject+`"`) }

	testenv.Must(t, nc.Publish(subject, nil))
	testenv.Must(t, nc.Flush())
	wantMatch(t, "Denies", denies, nc.LastError())
	wantMatch(t, "DeniesPublish",
		func(err error) bool { return DeniesPublish(err, subject) && !DeniesSubscribe(err, subject) }, nc.LastError())

	_, err = nc.SubscribeSync(subject)
	testenv.Must(t, err)
	testenv.Must(t, nc.Flush())
	wantMatch(t, "Denies", denies, nc.LastError())
	wantMatch(t, "DeniesSubscribe",
		func(err error) bool { return DeniesSubscribe(err, subject) && !DeniesPublish(err, subject) }, nc.LastError())
}

func TestNATSTLSErrorsAreRecognized(t *testing.T) {
	t.Parallel()
	https := httptest.NewTLSServer(nil) // provides a certificate
	https.Close()
	url := startNATS(t, &natsserver.Options{
		TLSConfig: &tls.Config{Certificates: https.TLS.Certificates}, TLSTimeout: testenv.Timeout.Seconds(),
	})
	_, err := connect(t, url, nats.Secure(&tls.Config{RootCAs: x509.NewCertPool()}))
	wantMatch(t, "IsUntrusted", IsUntrusted, err)

	roots := x509.NewCertPool()
	roots.AddCert(https.Certificate())
	_, err = connect(t, url, nats.Secure(&tls.Config{RootCAs: roots, ServerName: "other.invalid"}))
	wantMatch(t, "isTLSFailure", func(err error) bool { return isTLSFailure(err) && !IsUntrusted(err) }, err)
}

func TestNATSBusyErrorsAreRecognized(t *testing.T) {
	t.Parallel()
	_, err := connect(t, server(t, respondWith("PING\r\nPING\r\n")))
	wantMatch(t, "IsSlowAuthentication", IsSlowAuthentication, err)

	// The real server closes the connection at once, which a client may notice before the error.
	replayError := func(url string) error {
		conn, err := net.Dial("tcp", strings.TrimPrefix(url, "nats://"))
		testenv.Must(t, err)
		defer conn.Close()
		sent, err := io.ReadAll(conn)
		testenv.Must(t, err)
		_, afterGreeting, _ := strings.Cut(string(sent), "\r\n")
		_, err = connect(t, server(t, respondWith(afterGreeting)))
		return err
	}
	impatient := startNATS(t, &natsserver.Options{Username: "u", Password: "p", AuthTimeout: 0.05})
	wantMatch(t, "IsSlowAuthentication", IsSlowAuthentication, replayError(impatient))

	full := startNATS(t, &natsserver.Options{MaxConn: 1})
	_, err = connect(t, full)
	testenv.Must(t, err)
	wantMatch(t, "isServerFull", isServerFull, replayError(full))
}
