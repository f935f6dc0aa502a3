//go:build e2e

package e2e

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
	"github.com/coordd/coordd/pkg/client"
)

const cliClient clientKind = "CLI"

// The forms in which a client runs a function under a lock.
const (
	lockForm     = "lock"
	electionForm = "election"
	jobForm      = "job"
)

// The further forms of the error table.
const (
	tryLockForm  = "try_lock"
	sequenceForm = "sequence"
	observerForm = "observer"
	lockerForm   = "locker"
	shardsForm   = "shards"
)

// The forms of the size scenarios.
const (
	manyLocksForm = "many_locks"
	semaphoreForm = "semaphore"
)

// codeOK is the code of a call that has succeeded.
const codeOK = "OK"

// clientScenario is a row of clientScenarios.
type clientScenario struct {
	name   string
	actors actorFilter // nil selects all
	steps  []scenarioStep

	nodes              int // default: 1
	ttl, wait, timeout time.Duration
	flags              []string // of the nodes
	plain              bool     // needs readable traffic, whatever the default profile
	secure             bool     // needs TLS and users, whatever the default profile
	untrusted          bool     // the actors trust another CA
	dropEvents         bool     // NATS clients receive no session events, like HTTP clients
	links              bool     // each actor reaches the first node only through its own actorLink
	defaults           bool     // the actors receive no TTL, wait or timeout
	java               bool     // the Java client joins the shipped clients
}

// scenarioRun is a scenario with its own cluster.
type scenarioRun struct {
	clientScenario
	t        *testing.T
	clients  clientSet
	binary   string
	cluster  *testenv.Cluster
	operator *client.Client
	login    testenv.Profile // of the actors
	natsURLs string
	httpURLs []string          // default: those of the members
	connect  map[string]string // see actorOptions.Connect
	python   pythonRuntime
}

func newScenarioRun(t *testing.T, scenario clientScenario) *scenarioRun {
	s := &scenarioRun{clientScenario: scenario, t: t, clients: testedClients(t), binary: buildBinary(t)}
	if !s.defaults {
		s.ttl = cmp.Or(s.ttl, time.Hour)
		s.wait = cmp.Or(s.wait, time.Hour)
		s.timeout = cmp.Or(s.timeout, 30*time.Second)
	}
	profile := testenv.DefaultProfile(t)
	if s.secure {
		profile = testenv.Production(t)
	}
	if s.plain {
		profile = testenv.Plain()
	}
	if s.links { // NATS clients must not discover the node, so it advertises an unused port
		unused := fmt.Sprint(profile.Host, ":", freePorts(t, 1)[0])
		s.flags = append(slices.Clone(s.flags), "--nats-advertise", unused)
	}
	s.cluster = testenv.StartCluster(t, s.binary, profile, cmp.Or(s.nodes, 1), s.flags...)
	testenv.Must(t, testenv.Poll("the operator's connection", func() (err error) {
		s.operator, err = client.Connect(t.Context(), s.cluster.NATSURLs(), client.WithTTL(time.Hour),
			client.WithTimeout(testenv.Timeout), client.WithNATSOptions(natstest.Options(profile, profile.Operator)...))
		return err
	}))
	t.Cleanup(func() { _ = s.operator.Close() }) // the scenario may have killed the cluster
	s.listLeaderFirst()
	s.login = *profile
	if s.untrusted {
		s.login.CA = testenv.Production(t).CA
	}
	s.natsURLs = s.cluster.NATSURLs()
	if s.dropEvents {
		s.natsURLs = startEventFilter(t, profile, s.cluster.Members[0].Node)
	}
	return s
}

func (s *scenarioRun) run(actors []*actor, steps ...scenarioStep) {
	for _, step := range steps {
		step(s, actors)
	}
}

// listLeaderFirst makes all clients prefer one node: HTTP clients use the first address, and NATS
// clients move to the leader.
func (s *scenarioRun) listLeaderFirst() {
	members := s.cluster.Members
	i := slices.Index(members, natstest.WaitLeader(s.t, members))
	members[0], members[i] = members[i], members[0]
}

func (s *scenarioRun) lockInfo(a *actor) (info client.LockInfo) {
	testenv.Must(s.t, testenv.Poll("the state of "+a.name, func() (err error) {
		info, err = s.operator.LockInfo(s.t.Context(), a.lockName())
		return err
	}))
	return info
}

// request sends an API request to the first node, and returns the status and the body.
func (s *scenarioRun) request(u testenv.User, method, path, body string) (int, string) {
	c := s.cluster.Profile.HTTPClient(u)
	defer c.CloseIdleConnections()
	c.Timeout = testenv.Timeout
	request, err := http.NewRequest(method, s.cluster.Members[0].HTTPURL+"/api/v1"+path, strings.NewReader(body))
	testenv.Must(s.t, err)
	request.Header.Set("Content-Type", "application/json")
	response, err := c.Do(request)
	testenv.Must(s.t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	testenv.Must(s.t, err)
	return response.StatusCode, string(text)
}

// actor is a process that makes one call with one client. docs/reference/writing-a-client.md
// describes its input and output.
type actor struct {
	kind    clientKind
	form    string
	name    string // of its lock
	process *testenv.Process
	input   io.Writer
	fence   uint64
	rival   *client.Lock
	link    *actorLink
	failed  bool

	// These fields override the settings of the run.
	namespace string
	wait      time.Duration
	natsURLs  string
	httpURLs  []string
	env       []string
	wrap      []string // a command that runs the actor

	count, limit int // of the size scenarios
}

// lockName returns the name of the lock under which the actor's function runs.
func (a *actor) lockName() string {
	if a.form == shardsForm {
		return shard.Group(a.name).Numbered(shard.Shard, 0)
	}
	return a.name
}

// actorOptions is the argument of an actor's program. Durations are in seconds.
type actorOptions struct {
	Addresses []string `json:"addresses"`
	NATSURLs  string   `json:"nats_urls"`
	Namespace string   `json:"namespace,omitempty"`
	Form      string   `json:"form"`
	Name      string   `json:"name"`
	TTL       float64  `json:"ttl,omitempty"`
	Wait      float64  `json:"wait,omitempty"`
	Timeout   float64  `json:"timeout,omitempty"`
	Count     int      `json:"count,omitempty"`
	Limit     int      `json:"limit,omitempty"`

	// Connect replaces the login options of a Python or JavaScript client.
	Connect map[string]string `json:"connect,omitempty"`
}

// actorsOf returns an actor for each client and form that the scenario selects.
func (scenario clientScenario) actorsOf(clients clientSet) (actors []*actor) {
	kinds := clients.kinds()
	if scenario.java {
		kinds = append(kinds, javaClient)
	}
	for _, kind := range kinds {
		for _, form := range []string{lockForm, electionForm, jobForm} {
			a := &actor{kind: kind, form: form, name: string(kind) + "-" + form}
			if clients.has(form) && (scenario.actors == nil || scenario.actors(a)) {
				actors = append(actors, a)
			}
		}
	}
	return actors
}

func (s *scenarioRun) startActors() []*actor {
	actors := s.actorsOf(s.clients)
	for _, a := range actors {
		if s.links {
			s.startLink(a)
		}
		if a.kind != cliClient { // starting the CLI is its call
			s.launch(a)
			prints("ready")(s, []*actor{a}) // one at a time, to leave CPU time to the nodes
		}
	}
	return actors
}

func (s *scenarioRun) launch(a *actor) {
	cmd := withLogin(s.command(a), &s.login, s.login.App)
	cmd.Env = append(cmd.Env, a.env...)
	var err error
	a.input, err = cmd.StdinPipe()
	testenv.Must(s.t, err)
	a.process, err = testenv.Launch(cmd, filepath.Join(s.t.TempDir(), "output"))
	testenv.Must(s.t, err)
	s.t.Cleanup(a.process.Kill)
}

func (s *scenarioRun) command(a *actor) *exec.Cmd {
	options := actorOptions{
		Form: a.form, Name: a.name, TTL: s.ttl.Seconds(), Wait: cmp.Or(a.wait, s.wait).Seconds(),
		Timeout: s.timeout.Seconds(), Addresses: s.addresses(a), Namespace: a.namespace, Connect: s.connect,
		NATSURLs: cmp.Or(a.natsURLs, s.natsURLs), Count: a.count, Limit: a.limit,
	}
	encode := func(value any) string {
		text, err := json.Marshal(value)
		testenv.Must(s.t, err)
		return string(text)
	}
	if s.clients.isExternal() {
		return s.clients.commandWith(encode(options))
	}
	switch a.kind {
	case cliClient:
		return s.cliCommand(a)
	case javaClient:
		options.Connect = nil
		cmd := a.command(javaFolder+"/actor.sh", encode(options))
		cmd.Env = append(cmd.Environ(), connectVariables(s.connect)...)
		return cmd
	case javaScriptClient:
		return a.command("node", "testdata/clients/actor.mjs", encode(options))
	case goClient:
		self, err := os.Executable()
		testenv.Must(s.t, err)
		cmd := a.command(self, "-test.run", "^TestChildProcess$")
		k := task{Role: "client-actor", Profile: &s.login, URLs: options.NATSURLs, Actor: options}
		cmd.Env = append(cmd.Environ(), envChild+"="+encode(k))
		return cmd
	default:
		cmd := a.command(cmp.Or(s.python.program, "python3"), "testdata/clients/actor.py", string(a.kind), encode(options))
		cmd.Env = append(cmd.Environ(), s.python.env()...)
		return cmd
	}
}

func (s *scenarioRun) addresses(a *actor) (urls []string) {
	switch {
	case a.httpURLs != nil:
		return a.httpURLs
	case s.httpURLs != nil:
		return s.httpURLs
	}
	for _, m := range s.cluster.Members {
		urls = append(urls, m.HTTPURL)
	}
	return urls
}

// pythonRuntime starts Python actors. The zero value compiles the client each time.
type pythonRuntime struct {
	program  string
	bytecode string // a directory outside the checkout
}

// cachingPython returns a runtime for a test with many actors. It also bypasses a launcher such as
// pyenv's, which takes longer than the interpreter.
func cachingPython(t *testing.T) pythonRuntime {
	program, err := exec.Command("python3", "-c", "import sys; print(sys.executable, end='')").Output()
	testenv.Must(t, err)
	return pythonRuntime{program: string(program), bytecode: t.TempDir()}
}

func (p pythonRuntime) env() []string {
	path := "PYTHONPATH=" + clientsFolder + "/python"
	if p.bytecode == "" {
		return []string{path, "PYTHONDONTWRITEBYTECODE=1"}
	}
	return []string{path, "PYTHONDONTWRITEBYTECODE=", "PYTHONPYCACHEPREFIX=" + p.bytecode}
}

func (a *actor) command(line ...string) *exec.Cmd {
	line = slices.Concat(a.wrap, line)
	return exec.Command(line[0], line[1:]...)
}

func (s *scenarioRun) cliCommand(a *actor) *exec.Cmd {
	// The background reader ignores SIGTERM, which interrupts only the first wait.
	const work = `exec 3<&0; trap '' TERM; read line <&3 &
		trap 'echo notified' TERM; echo process $$; echo working $COORDD_FENCE; wait || wait`
	const shardWork = `echo working $COORDD_FENCE; exec sleep 600`
	wait := cmp.Or(a.wait, s.wait)
	timeout := s.timeout
	if wait < timeout { // the first connection gets the whole timeout
		timeout = min(timeout, 5*time.Second)
	}
	ttl := "--ttl=" + s.ttl.String()
	waiting := []string{a.name, ttl, "--wait", wait.String(), "--", "sh", "-c", work}
	args := map[string][]string{
		lockForm:     append([]string{"lock", "run"}, waiting...),
		electionForm: append([]string{"election", "campaign"}, waiting...),
		jobForm:      append([]string{"lock", "run", "--once", "key"}, waiting...),
		tryLockForm:  {"lock", "run", a.name, ttl, "--wait", "0", "--", "true"},
		sequenceForm: {"id", "next", "--format", "int"},
		observerForm: {"election", "observe", a.name},
		shardsForm:   {"shard", "run", a.name, ttl, "--count", "1", "--", "sh", "-c", shardWork},
	}[a.form]
	common := []string{
		"--nats-url", cmp.Or(a.natsURLs, s.natsURLs), "--namespace", cmp.Or(a.namespace, testenv.Namespace),
		"--timeout", timeout.String(),
	}
	return exec.Command(s.binary, slices.Insert(args, 2, common...)...)
}

func (a *actor) send(command string) error {
	_, err := fmt.Fprintln(a.input, command)
	return err
}

func (a *actor) output() string {
	if a.process == nil {
		return ""
	}
	return a.process.Output()
}

// printed returns the rest of each complete line that starts with word.
func (a *actor) printed(word string) (values []string) {
	for line := range strings.Lines(a.output()) {
		first, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		if first == word && strings.HasSuffix(line, "\n") {
			values = append(values, rest)
		}
	}
	return values
}

func (a *actor) ended() bool { return !a.process.Running() || len(a.printed("result")) > 0 }

// await returns the rest of the nth line that starts with word.
func (a *actor) await(word string, n int) (string, error) {
	err := testenv.Poll(fmt.Sprintf("line %d with %q", n, word), func() error {
		if a.ended() || len(a.printed(word)) >= n {
			return nil
		}
		return errors.New("the call is still running")
	})
	if err != nil {
		return "", err
	}
	values := a.printed(word)
	if len(values) < n {
		return "", fmt.Errorf("the call ended after %d lines with %q, want %d", len(values), word, n)
	}
	return values[n-1], nil
}

// result waits for the end of the call.
func (a *actor) result() (string, error) {
	if a.kind != cliClient {
		return a.await("result", 1)
	}
	select {
	case <-a.process.Done():
	case <-time.After(testenv.Timeout):
		return "", fmt.Errorf("the command is still running after %v, want an exit", testenv.Timeout)
	}
	results := map[int]string{0: "ok", 4: "lost", 5: "unavailable", 143: "stopped"}
	return cmp.Or(results[a.process.ExitCode()], "error"), nil
}
