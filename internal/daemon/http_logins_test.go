package daemon_test

import (
	"bytes"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/coordd/coordd/internal/cli"
	"github.com/coordd/coordd/internal/daemon"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/transport/credentials"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

const (
	passwordUsers = `authorization {timeout: 60, users: [{user: node, password: pw}, {user: ann, password: secret}]}`
	mappedUsers   = `authorization {timeout: 60, users: [{user: localhost}, {user: ann, password: secret}]}`
	tokenAuth     = `authorization {timeout: 60, token: t0ken}`
	openWarning   = "anonymous callers can use coord.admin.v1.snapshot.save"
	keyWarning    = "NKey and JWT users have no password"
	verifyWarning = "NATS requires a client certificate"
)

var nodePassword = config.NATSLogin{User: "node", Password: "pw"}

func guestUsers(permissions string) string {
	return strings.Replace(passwordUsers, "]}", ", {user: guest, permissions: {"+permissions+"}}]}\nno_auth_user: guest", 1)
}

// mustGet is for key operations that cannot fail with generated keys.
func mustGet[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func basicLogin(login string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(login))
}

// loginSite is a node with TLS and its external NATS servers.
type loginSite struct {
	*nodetest.Node
	t     *testing.T
	ca    credentialstest.Authority
	cfg   config.Config
	audit nodetest.LogBuffer
}

func newLoginSite(t *testing.T, login config.NATSLogin) *loginSite {
	s := &loginSite{t: t, ca: credentialstest.New(t, "prod"), cfg: nodetest.ExternalConfig(t, "n1", "", "")}
	withTLS(t, &s.cfg, s.ca)
	s.cfg.NATSLogin = login
	s.cfg.NATSLogin.CAFile = s.cfg.NodeTLSCA
	return s
}

// addServer starts a NATS server, and returns a function that reconfigures it.
func (s *loginSite) addServer(auth, tlsOptions string) (reload func(auth, tlsOptions string)) {
	addr := nodetest.FreeAddr(s.t)
	parse := func(auth, tlsOptions string) *server.Options {
		opts, err := server.ProcessConfigFile(nodetest.UsersFile(s.t, fmt.Sprintf(
			"listen: %q\n%s\ntls {cert_file: %q, key_file: %q, ca_file: %q, timeout: 60\n%s\n}",
			addr, auth, s.cfg.NodeTLSCert, s.cfg.NodeTLSKey, s.cfg.NodeTLSCA, tlsOptions)))
		testenv.Must(s.t, err)
		opts.NoSigs, opts.NoLog = true, true
		opts.ConfigFile = ""
		return opts
	}
	srv := nodetest.StartExternalNATS(s.t, addr, *parse(auth, tlsOptions))
	s.cfg.NATSExternal = strings.TrimPrefix(s.cfg.NATSExternal+",tls://"+addr, ",")
	return func(auth, nextTLS string) {
		if nextTLS == tlsOptions {
			testenv.Must(s.t, srv.ReloadOptions(parse(auth, nextTLS)))
			return
		}
		tlsOptions = nextTLS
		srv.Shutdown() // NATS cannot reload verify_and_map
		srv.WaitForShutdown()
		srv = nodetest.StartExternalNATS(s.t, addr, *parse(auth, nextTLS))
	}
}

// start starts the node, and waits for its first trial.
func (s *loginSite) start() {
	s.Node = nodetest.StartWith(s.t, s.cfg, func(d *daemon.Daemon) { d.SetAuditOutput(&s.audit) })
	s.WaitReady()
	testenv.Eventually(s.t, "the first trial", func() bool { return !strings.Contains(s.LoginWarnings(), "not tested yet") })
}

func expectWarning(t *testing.T, source, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("%s has the login warning %q, want %q", source, got, want)
	}
}

// checkCluster runs `check cluster` with the node's login, and returns the warning about logins.
func (s *loginSite) checkCluster() string {
	url, login := s.cfg.NATSExternal, s.cfg.NATSLogin
	args := []string{"check", "cluster", "-o", "json", "--timeout", "1m", "--tls-ca", s.cfg.NodeTLSCA,
		"--tls-cert", s.cfg.NodeTLSCert, "--tls-key", s.cfg.NodeTLSKey}
	switch {
	case login.User != "":
		url = strings.Replace(url, "//", "//node:pw@", 1)
	case login.NKeyFile != "":
		args = append(args, "--nkey", login.NKeyFile)
	case login.CredsFile != "":
		args = append(args, "--creds", login.CredsFile)
	}
	var out, errOut bytes.Buffer
	cli.Main(append(args, "--nats-url", url), strings.NewReader(""), &out, &errOut)
	var report struct {
		Checks []struct{ Name, Result, Message string }
	}
	if err := json.Unmarshal(out.Bytes(), &report); err != nil || len(report.Checks) == 0 {
		s.t.Fatalf("check cluster printed %q and %q, want a report", &out, &errOut)
	}
	for _, c := range report.Checks {
		if c.Name == "logins" && strings.HasPrefix(c.Result, "warn") {
			return c.Message
		}
	}
	return ""
}

// serveCallout accepts ann's password, the token, and any client certificate.
func (s *loginSite) serveCallout(issuer nkeys.KeyPair, audience string) {
	opts := append(mustGet(s.cfg.NATSLogin.Options()), nats.ClientCert(s.cfg.NodeTLSCert, s.cfg.NodeTLSKey))
	nc, err := nats.Connect(s.cfg.NATSExternal, opts...)
	testenv.Must(s.t, err)
	s.t.Cleanup(nc.Close)
	_, err = nc.Subscribe("$SYS.REQ.USER.AUTH", func(msg *nats.Msg) {
		request := mustGet(jwt.DecodeAuthorizationRequestClaims(string(msg.Data)))
		response := jwt.NewAuthorizationResponseClaims(request.UserNkey)
		response.Audience = request.Server.ID
		if o := request.ConnectOptions; o.Password == "secret" || o.Token == "t0ken" || len(request.TLS.VerifiedChains) > 0 {
			user := jwt.NewUserClaims(request.UserNkey)
			user.Audience = audience
			response.Jwt = mustGet(user.Encode(issuer))
		} else {
			response.Error = "unknown user"
		}
		_ = msg.Respond([]byte(mustGet(response.Encode(issuer)))) // a lost response fails the login
	})
	testenv.Must(s.t, err)
	testenv.Must(s.t, nc.Flush())
}

// jwtKeys is an operator with one account.
type jwtKeys struct {
	operator, account, node nkeys.KeyPair
	creds                   string
}

func newJWTKeys(t *testing.T) *jwtKeys {
	k := &jwtKeys{operator: mustGet(nkeys.CreateOperator()), account: mustGet(nkeys.CreateAccount()), node: mustGet(nkeys.CreateUser())}
	token := mustGet(jwt.NewUserClaims(mustGet(k.node.PublicKey())).Encode(k.account))
	k.creds = nodetest.UsersFile(t, string(mustGet(jwt.FormatUserConfig(token, mustGet(k.node.Seed())))))
	return k
}

// user returns the JWT of a user of the default namespace.
func (k *jwtKeys) user(bearer bool) string {
	c := jwt.NewUserClaims(mustGet(mustGet(nkeys.CreateUser()).PublicKey()))
	c.BearerToken = bearer
	c.Pub.Allow.Add("coord.v1.default.>")
	c.Sub.Allow.Add("coord.v1.default.evt.>", "_INBOX."+c.Subject+".>")
	return mustGet(c.Encode(k.account))
}

func (k *jwtKeys) claims(calloutUsers ...string) (operator, account string) {
	c := jwt.NewAccountClaims(mustGet(k.account.PublicKey()))
	c.Authorization.AuthUsers.Add(calloutUsers...)
	return mustGet(jwt.NewOperatorClaims(mustGet(k.operator.PublicKey())).Encode(k.operator)), mustGet(c.Encode(k.operator))
}

func (k *jwtKeys) serverConfig(calloutUsers ...string) string {
	operator, account := k.claims(calloutUsers...)
	system := mustGet(mustGet(nkeys.CreateAccount()).PublicKey()) // a callout needs it
	return fmt.Sprintf("authorization {timeout: 60}\noperator: %q\nresolver: MEMORY\nresolver_preload {%s: %q, %s: %q}\nsystem_account: %[4]s\n",
		operator, mustGet(k.account.PublicKey()), account, system, mustGet(jwt.NewAccountClaims(system).Encode(k.operator)))
}

func TestHTTPLoginsWithExternalNATS(t *testing.T) {
	t.Parallel()
	k := newJWTKeys(t)
	nodeKey := mustGet(k.node.PublicKey())
	creds := config.NATSLogin{CredsFile: k.creds}
	nkey := config.NATSLogin{NKeyFile: nodetest.UsersFile(t, string(mustGet(k.node.Seed())))}
	unrestricted := jwt.NewUserClaims(mustGet(mustGet(nkeys.CreateUser()).PublicKey()))
	unrestricted.BearerToken = true
	sentinel := fmt.Sprintf("default_sentinel: %q", mustGet(unrestricted.Encode(k.account)))
	callout := fmt.Sprintf(`authorization {timeout: 60, users: [{user: node, password: pw}]
		auth_callout {issuer: %q, auth_users: [node]}}`, mustGet(k.account.PublicKey()))
	logins := map[string]string{
		"none":     "",
		"cert":     "",
		"password": basicLogin("ann:secret"),
		"wrong":    basicLogin("node:wrong"),
		"token":    basicLogin("@token:t0ken"),
		"jwt":      basicLogin("@token:" + k.user(true)),
		"signed":   basicLogin("@token:" + k.user(false)),
		"header":   "Bearer " + k.user(true),
	}
	const guests = "none cert password jwt" // NATS ignores a JWT outside operator mode
	for name, c := range map[string]struct {
		auth, tls, token string
		node             config.NATSLogin
		callout          string // the audience of its users
		work, warning    string
	}{
		"no authentication": {work: guests + " wrong token signed", warning: openWarning},
		"passwords":         {auth: passwordUsers, node: nodePassword, work: "password"},
		"handshake_first":   {auth: passwordUsers, tls: "handshake_first: auto", node: nodePassword, work: "password"},
		"token":             {auth: tokenAuth, token: "t0ken@", work: "token"},
		"nkeys":             {auth: "authorization {timeout: 60, users: [{nkey: " + nodeKey + "}]}", node: nkey, warning: keyWarning},
		"nkeys and passwords": {auth: strings.Replace(passwordUsers, "user: node, password: pw", "nkey: "+nodeKey, 1),
			node: nkey, work: "password"},
		"verify":                  {auth: passwordUsers, tls: "verify: true", node: nodePassword, work: "password"},
		"verify with a token":     {auth: tokenAuth, tls: "verify: true", token: "t0ken@", work: "token"},
		"verify with an operator": {auth: k.serverConfig(), tls: "verify: true", node: creds, work: "jwt header"},
		"verify without users":    {tls: "verify: true", warning: verifyWarning},
		"verify_and_map":          {auth: mappedUsers, tls: "verify_and_map: true", warning: verifyWarning},
		"operator":                {auth: k.serverConfig(), node: creds, work: "jwt header"},
		"default_sentinel":        {auth: k.serverConfig() + sentinel, node: creds, work: "none cert password wrong token jwt signed", warning: openWarning},
		"callout":                 {auth: callout, node: nodePassword, callout: "$G", work: "password token"},
		"callout by certificate":  {auth: callout, tls: "verify: true", node: nodePassword, callout: "$G", warning: verifyWarning},
		"operator callout":        {auth: k.serverConfig(nodeKey), node: creds, callout: "A", warning: keyWarning},
		"callout with a sentinel": {auth: k.serverConfig(nodeKey) + sentinel, node: creds, callout: "A", work: "password token"},
		"no_auth_user":            {auth: guestUsers(""), node: nodePassword, work: guests, warning: openWarning},
		"restricted no_auth_user": {auth: guestUsers(`publish: "coord.v1.default.>"`), node: nodePassword, work: guests},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newLoginSite(t, c.node)
			s.addServer(c.auth, c.tls)
			s.cfg.NATSExternal = strings.Replace(s.cfg.NATSExternal, "//", "//"+c.token, 1)
			if c.callout != "" {
				s.serveCallout(k.account, c.callout)
			}
			s.start()
			if c.node == creds || c.node == nkey {
				expectWarning(t, "check cluster before any login", s.checkCluster(), keyWarning)
			}
			// A trial of one login can exclude the server for later ones.
			for _, login := range slices.Sorted(maps.Keys(logins)) {
				header := logins[login]
				client := &tls.Config{InsecureSkipVerify: true}
				if login == "cert" {
					pair := s.ca.Pair(t, credentials.Name{Cluster: "prod", Client: "ann"}, time.Hour)
					client.Certificates = []tls.Certificate{mustGet(tls.X509KeyPair(pair.Cert, pair.Key))}
				}
				var headers []string
				if header != "" {
					headers = []string{"Authorization: " + header}
				}
				status, text := 401, keyWarning
				if strings.Contains(c.work, login) {
					status, text = 200, "fence"
				} else if c.warning == verifyWarning && (login != "header" || c.auth != "") {
					status, text = 503, verifyWarning
				}
				conn := dialHTTPS(t, s.Config().HTTPListen, client)
				if body := conn.expect(status, "POST /api/v1/locks/"+login, headers...); !strings.Contains(body, text) {
					t.Errorf("acquiring a lock with the login %s returned %s, want %q", login, body, text)
				}
				if name == "operator" && login == "jwt" {
					conn.expect(403, "POST /api/v1/locks/x?namespace=other", headers...)
				}
			}
			expectWarning(t, "check cluster", s.checkCluster(), c.warning)
			if c.warning != keyWarning && !strings.Contains(s.Log.String(), c.warning) {
				t.Errorf("the node logged %s, want %q", s.Log, c.warning)
			}
			if got := s.Do("GET /health"); strings.Contains(c.work, "none") && got.Fields["login"] != false {
				t.Errorf("GET /health returned %s, want login=false", got)
			}
		})
	}
}

func TestAnonymousAccessFollowsReloads(t *testing.T) {
	t.Parallel()
	s := newLoginSite(t, nodePassword)
	s.cfg.SubjectPrefix = "blue"
	s.cfg.NATSVerifiedUsers = true
	reload := s.addServer(guestUsers(`publish: "other"`), "")
	s.start()
	for _, step := range [][2]string{
		{``, "can use blue.coord.admin.v1.snapshot.save"},
		{`publish: "blue.coord.admin.v1.member.*"`, "can use blue.coord.admin.v1.member.remove"},
		{`publish: "blue.coord.admin.v1.lock.>"`, "can use blue.coord.admin.v1.lock.force-release"},
		{`publish: {deny: "blue.coord.admin.>"}`, "can use blue.coord.v1.any-namespace.lock.acquire"},
		{`publish: "blue.coord.as.>"`, "can use blue.coord.as.v1.anyone.snapshot.save"},
		{`subscribe: {deny: ">"}`, "snapshot.save is unknown"},
		{`publish: {deny: ">"}, subscribe: {deny: ">"}`, ""},
	} {
		reload(guestUsers(step[0]), "")
		s.TryLogins(t.Context())
		expectWarning(t, "the status with {"+step[0]+"}", s.LoginWarnings(), step[1])
	}
	s.Stop()
	if got := s.audit.String(); got != "" {
		t.Errorf("the trials wrote the audit records %s, want none", got)
	}
}

func TestAnonymousUserOfAnotherAccount(t *testing.T) {
	t.Parallel()
	s := newLoginSite(t, nodePassword)
	s.addServer("accounts {A {users: [{user: node, password: pw}]}, B {users: [{user: guest}]}}\nno_auth_user: guest", "")
	s.start()
	expectWarning(t, "check cluster", s.checkCluster(), "")
}

func TestLoginTrialCoversEveryServer(t *testing.T) {
	t.Parallel()
	s := newLoginSite(t, nodePassword)
	s.addServer(passwordUsers, "")
	s.addServer(mappedUsers, "verify_and_map: true")
	down := nodetest.FreeAddr(t)
	s.cfg.NATSExternal += ",tls://" + down
	s.Node = nodetest.Start(t, s.cfg) // the servers have no routes, so the node may never be ready
	s.ExpectPage("/api/v1/health", 200)
	s.TryLogins(t.Context())
	expectWarning(t, "the status", s.LoginWarnings(), verifyWarning)
	expectWarning(t, "the status", s.LoginWarnings(), down+": an HTTP caller cannot connect, so anonymous access is unknown")
}

func TestReconfigurationNeverMapsCallerToNode(t *testing.T) {
	t.Parallel()
	s := newLoginSite(t, config.NATSLogin{})
	reload := s.addServer(tokenAuth, "verify: true")
	s.cfg.NATSExternal = strings.Replace(s.cfg.NATSExternal, "//", "//t0ken@", 1)
	s.start()
	var rejected atomic.Bool
	nc, err := s.ConnectAs(gateway.Login{User: gateway.TokenUser, Password: "t0ken"}, nats.MaxReconnects(-1), nats.Timeout(testenv.Timeout),
		nats.ReconnectWait(10*time.Millisecond), nats.ReconnectErrHandler(func(_ *nats.Conn, err error) {
			rejected.CompareAndSwap(false, strings.Contains(err.Error(), verifyWarning))
		}))
	testenv.Must(t, err)
	defer nc.Close()
	reload(mappedUsers, "verify_and_map: true")
	testenv.Eventually(t, "the node to reject the caller's reconnect", rejected.Load)
	if nc.IsConnected() {
		t.Error("the caller is connected with verify_and_map, want no connection")
	}
	reload(tokenAuth, "verify: true")
	testenv.Eventually(t, "the caller to reconnect with verify", nc.IsConnected)
}

// A no_auth_user, or a user without a password, depends on the certificate alone.
func TestVerifyAdmitsOnlyCallersWithASecret(t *testing.T) {
	t.Parallel()
	s := newLoginSite(t, nodePassword)
	s.addServer(guestUsers(""), "verify: true")
	s.start()
	for _, login := range []string{":", "guest:", "@token:", "@token:" + newJWTKeys(t).user(true)} {
		if got := s.As().Once("POST /locks/a", "", "Authorization", basicLogin(login)); got.Status != 503 && got.Status != 401 {
			t.Errorf("acquiring a lock as %.20q returned %s, want 401 or 503", login, got)
		}
	}
	s.Do("POST /locks/a", "Authorization", basicLogin("ann:secret")).Want(t, "acquiring a lock with a password", 200, "")
}

func TestMappedUserWithPasswordIsReported(t *testing.T) {
	t.Parallel()
	s := newLoginSite(t, nodePassword)
	s.addServer(strings.Replace(mappedUsers, "localhost", "localhost, password: pw", 1), "verify_and_map: true")
	s.start()
	s.Do("POST /locks/a", "Authorization", basicLogin("ann:secret")).Want(t, "acquiring a lock", 401, "DENIED")
	expectWarning(t, "check cluster", s.checkCluster(), "verify_and_map")
}

// The balancer sends two trials to a server with verify, and the next connection to one that maps.
func TestTrialCountsOnlyForItsServer(t *testing.T) {
	t.Parallel()
	s := newLoginSite(t, nodePassword)
	s.addServer(passwordUsers, "verify: true")
	s.addServer(mappedUsers, "verify_and_map: true")
	backends := strings.Split(strings.ReplaceAll(s.cfg.NATSExternal, "tls://", ""), ",")
	s.start()
	balancer := mustGet(net.Listen("tcp", "127.0.0.1:0"))
	var copies sync.WaitGroup
	defer copies.Wait()
	defer balancer.Close()
	copies.Go(func() {
		for i := 0; ; i++ { // connection 0 has no certificate
			in, err := balancer.Accept()
			if err != nil {
				return
			}
			out := mustGet(net.Dial("tcp", backends[min(i/3, 1)]))
			for to, from := range map[net.Conn]net.Conn{in: out, out: in} {
				copies.Go(func() {
					_, _ = io.Copy(to, from)
					_ = to.Close()
				})
			}
		}
	})
	nc, err := s.DialAs(t.Context(), "tls://"+balancer.Addr().String(), gateway.Login{User: "ann"})
	nc.Close()
	expectWarning(t, "the connection attempt", fmt.Sprint(err), verifyWarning)
}

func TestHTTPLoginsWithEmbeddedNATS(t *testing.T) {
	t.Parallel()
	k := newJWTKeys(t)
	operator, account := k.claims()
	for _, c := range []struct{ users, login, warning string }{
		{"users: [{user: ann, password: secret, namespaces: [default]}]", "ann:secret", ""},
		{fmt.Sprintf("operator: %s\naccounts: [%s]\nnode_credentials: %s", nodetest.UsersFile(t, operator),
			nodetest.UsersFile(t, account), k.creds), "@token:" + k.user(true), keyWarning},
	} {
		cfg := nodetest.SingleConfig(t, "n1")
		cfg.NATSUsers = nodetest.UsersFile(t, c.users)
		n := nodetest.Start(t, cfg)
		n.WaitReady()
		n.Do("POST /locks/a").Want(t, "acquiring a lock anonymously", 401, "DENIED")
		for _, token := range []string{"", "wrong", k.user(false)} {
			n.Do("POST /locks/a", "Authorization", basicLogin("@token:"+token)).Want(t, "acquiring a lock with a wrong token", 401, "DENIED")
		}
		expectWarning(t, "the status before any login", n.LoginWarnings(), c.warning)
		n.Do("POST /locks/a", "Authorization", basicLogin(c.login)).Want(t, "acquiring a lock", 200, "")
		expectWarning(t, "the status after a login", n.LoginWarnings(), "")
	}
}
