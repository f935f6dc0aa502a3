//go:build e2e

package e2e

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// streamEnding is the event that ends the streams of a login.
type streamEnding string

const (
	connectionClosed   streamEnding = "closed-connection"
	connectionReset    streamEnding = "reset-connection"
	userRemoved        streamEnding = "removed-user"
	passwordChanged    streamEnding = "changed-password"
	namespaceRemoved   streamEnding = "removed-namespace"
	tokenRemoved       streamEnding = "removed-token"
	certificateRemoved streamEnding = "removed-certificate"
)

// streamLogin is a user or a console token.
type streamLogin struct {
	name, secret string
	ending       streamEnding
	streams      int // per node
	certificate  []tls.Certificate
}

// streamSite is a production cluster whose logins the test can revoke.
type streamSite struct {
	*cluster
	logins     []streamLogin
	otherUsers string // the users file of the profile
	tokensFile string
	session    uint64
}

// openedStream is the client's end of an event stream.
type openedStream struct {
	login streamLogin
	path  string
	conn  *net.TCPConn
	ended chan struct{}
}

func startStreamSite(t *testing.T) *streamSite {
	p := testenv.Production(t)
	otherUsers, err := os.ReadFile(p.UsersFile)
	testenv.Must(t, err)
	s := &streamSite{
		cluster:    newClusterWith(t, p, buildBinary(t), 3),
		otherUsers: string(otherUsers),
		tokensFile: filepath.Join(t.TempDir(), "tokens"),
	}
	ca := testenv.NewWorkloadCA(t)
	add := func(ending streamEnding, logins, streams int) {
		for range logins {
			l := streamLogin{name: fmt.Sprint(ending, len(s.logins)), secret: rand.Text(), ending: ending, streams: streams}
			if ending == certificateRemoved {
				l.certificate = []tls.Certificate{ca.Issue(t, time.Hour, "dns:"+l.name+".example.org").Certificate}
			}
			s.logins = append(s.logins, l)
		}
	}
	add(connectionClosed, 3, 6)
	add(connectionReset, 3, 6)
	add(userRemoved, 2, 6)
	add(passwordChanged, 2, 6)
	add(namespaceRemoved, 2, 6)
	add(tokenRemoved, 1, 6)
	add(certificateRemoved, 2, 6)
	add(userRemoved, 1, 110) // enough streams to share a poller and a relay
	s.writeLogins(false)
	caFile, _ := ca.Write(t, t.TempDir())
	s.Configure("--pprof", "--client-tls-ca", caFile, "--console-token-file", s.tokensFile)
	s.start(s.Members...)
	return s
}

// writeLogins writes the users file and the token file.
func (s *streamSite) writeLogins(revoked bool) {
	users := s.otherUsers
	tokens := rand.Text() + "\n" // a token file must not be empty
	for _, l := range s.logins {
		credential := "password: " + l.secret
		namespace := testenv.Namespace
		switch {
		case revoked && l.ending == passwordChanged:
			credential += "2"
		case revoked && l.ending == namespaceRemoved:
			namespace = "other"
		case revoked && l.ending != connectionClosed && l.ending != connectionReset:
			continue
		case l.ending == certificateRemoved:
			credential = fmt.Sprintf(`certificate: ["dns:%s.example.org"]`, l.name)
		case l.ending == tokenRemoved:
			tokens += l.secret + "\n"
			continue
		}
		users += fmt.Sprintf("  - {user: %s, %s, status: true, namespaces: [%s]}\n", l.name, credential, namespace)
	}
	testenv.Must(s.t, os.WriteFile(s.Profile.UsersFile, []byte(users), 0o600))
	testenv.Must(s.t, os.WriteFile(s.tokensFile, []byte(tokens), 0o600))
}

// openStreams opens the streams of all logins at a node.
func (s *streamSite) openStreams(nd *node) (streams []*openedStream) {
	for _, l := range s.logins {
		paths := []string{"/locks/a/events", "/elections/b/events", "/events"}
		if l.ending != tokenRemoved { // a token may only read locks and members
			paths = append(paths, fmt.Sprintf("/sessions/%d/events", s.session), "/operations")
		}
		if l.ending != namespaceRemoved { // the members belong to no namespace
			paths = append(paths, "/members/events")
		}
		for i := range l.streams {
			stream := &openedStream{login: l, path: paths[i%len(paths)], ended: make(chan struct{})}
			testenv.Must(s.t, testenv.Poll("a stream", func() error { return s.open(nd, stream) }))
			streams = append(streams, stream)
		}
	}
	return streams
}

// open starts a stream on a new connection. The client leaves that connection open after the
// response, so only the node's idle timeout closes it.
func (s *streamSite) open(nd *node, stream *openedStream) error {
	l := stream.login
	transport := &http.Transport{TLSClientConfig: s.Profile.TLSConfig()}
	transport.TLSClientConfig.Certificates = l.certificate
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		stream.conn, _ = conn.(*net.TCPConn)
		return conn, err
	}
	s.t.Cleanup(transport.CloseIdleConnections)
	method, body := http.MethodGet, ""
	if stream.path == "/operations" {
		method = http.MethodPost
		body = `{"operations":[{"method":"GET","path":"/locks/c/events?namespace=default"}]}`
	}
	url := nd.HTTPURL + "/api/v1" + stream.path
	if stream.path != "/members/events" {
		url += "?namespace=" + testenv.Namespace
	}
	request, err := http.NewRequestWithContext(s.t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	switch l.ending {
	case certificateRemoved:
	case tokenRemoved:
		request.Header.Set("Authorization", "Bearer "+l.secret)
	default:
		request.SetBasicAuth(l.name, l.secret)
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	// A node closes the connection of a stream that it rejects for lack of a leader.
	if response.StatusCode != http.StatusOK || response.Close {
		defer response.Body.Close()
		text, _ := io.ReadAll(response.Body)
		return fmt.Errorf("%s %s as %s returned %d %s, want a stream", method, url, l.name, response.StatusCode, text)
	}
	go func() {
		defer close(stream.ended)
		defer response.Body.Close()
		_, _ = io.Copy(io.Discard, response.Body) // fails if the test closes the connection
	}()
	return nil
}

func (o *openedStream) hasEnded() bool {
	select {
	case <-o.ended:
		return true
	default:
		return false
	}
}

// goroutineProfile returns the number of a node's goroutines, and their stacks.
func goroutineProfile(t *testing.T, nd *node) (total int, stacks string) {
	t.Helper()
	code, stacks := nd.Get("/debug/pprof/goroutine?debug=1")
	if _, err := fmt.Sscanf(stacks, "goroutine profile: total %d", &total); err != nil {
		t.Fatalf("GET of the goroutine profile of %s returned %d %.200q, want a profile", nd.Name, code, stacks)
	}
	return total, stacks
}

// settledGoroutines returns the number of a node's goroutines once that number stops growing. A node
// is ready before all of its NATS routes are connected.
func settledGoroutines(t *testing.T, nd *node) (highest int) {
	t.Helper()
	var grew time.Time
	testenv.Eventually(t, "the goroutines of "+nd.Name+" to settle", func() bool {
		if total, _ := goroutineProfile(t, nd); total > highest {
			highest = total
			grew = time.Now()
		}
		return time.Since(grew) > 2*time.Second
	})
	return highest
}

// The leader and a follower each serve 200 streams, which end through killed clients and revoked
// logins. Each node ends in its initial role, because a leader runs more goroutines.
func TestEndToEndStreamGoroutines(t *testing.T) {
	t.Parallel()
	const httpIdleTimeout = 2 * time.Minute
	s := startStreamSite(t)
	leader, follower, survivor := s.Members[0], s.Members[1], s.Members[2]
	s.lead(leader)
	var opened struct {
		Session uint64 `json:"session,string"`
	}
	s.request("coord.v1.default.session.open", `{"ttl":"900s"}`, &opened)
	s.session = opened.Session
	before := make(map[*node]int)
	for _, nd := range s.Members {
		before[nd] = settledGoroutines(t, nd)
	}

	// The streams of the survivor outlast a follower and a leader. The other streams end with their node.
	streams := s.openStreams(survivor)
	for _, nd := range []*node{follower, leader} {
		s.openStreams(nd)
		nd.Kill()
		s.waitLeader(nd)
		s.start(nd)
	}
	s.lead(leader)
	streams = slices.Concat(streams, s.openStreams(leader))
	if i := slices.IndexFunc(streams, (*openedStream).hasEnded); i >= 0 {
		t.Fatalf("the stream %s of %s has ended, want an open stream", streams[i].path, streams[i].login.name)
	}
	peak := make(map[*node]int)
	for _, nd := range s.Members {
		peak[nd], _ = goroutineProfile(t, nd)
	}

	for _, stream := range streams {
		switch stream.login.ending {
		case connectionReset:
			testenv.Must(t, stream.conn.SetLinger(0))
			testenv.Must(t, stream.conn.Close())
		case connectionClosed:
			testenv.Must(t, stream.conn.Close())
		}
	}
	s.writeLogins(true)
	for _, nd := range s.Members {
		testenv.Must(t, nd.Signal(syscall.SIGHUP))
	}
	for _, stream := range streams {
		testenv.Eventually(t, "the end of the stream "+stream.path+" of "+stream.login.name, stream.hasEnded)
	}
	ended := time.Now()

	for _, nd := range s.Members {
		after, stacks := goroutineProfile(t, nd)
		for after > before[nd] && time.Since(ended) < httpIdleTimeout+testenv.Timeout {
			pause(t.Context(), time.Second) // each profile stops the node briefly
			after, stacks = goroutineProfile(t, nd)
		}
		t.Logf("goroutines of %s: %d before, %d at the peak, %d after %v",
			nd.Name, before[nd], peak[nd], after, time.Since(ended).Round(time.Second))
		if after > before[nd] {
			t.Errorf("%s runs %d goroutines after its streams have ended, want at most %d:\n%s",
				nd.Name, after, before[nd], stacks)
		}
	}
}
