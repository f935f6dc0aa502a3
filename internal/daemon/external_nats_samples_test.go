package daemon_test

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/conf"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

const (
	natsSample = "../../deploy/nats/nats-server.conf"
	accessPage = "../../docs/reference/access.md"
)

// findInFile returns the first match of a pattern, followed by its groups.
func findInFile(t *testing.T, path, pattern string) []string {
	t.Helper()
	text, err := os.ReadFile(path)
	testenv.Must(t, err)
	match := regexp.MustCompile(pattern).FindStringSubmatch(string(text))
	if match == nil {
		t.Fatalf("searching %s for %q found nothing, want a match", path, pattern)
	}
	return match
}

// roleSubjects maps "publish" and "subscribe" to subjects.
type roleSubjects map[string][]string

// requiredSubjects derives the subjects of each role from the verb table.
func requiredSubjects() (client, admin, node roleSubjects) {
	client, admin, node = roleSubjects{}, roleSubjects{}, roleSubjects{}
	send := func(from, to roleSubjects, subject string) {
		from["publish"] = append(from["publish"], subject)
		to["subscribe"] = append(to["subscribe"], subject)
	}
	for _, s := range verb.Subjects() {
		switch s.Kind {
		case verb.SubjectCommand, verb.SubjectRead:
			send(client, node, s.In("a", "x"))
			forJobs := s.Verb == verb.LockMarks || s.Verb == verb.LockOnce // the minimal admin reads only locks
			if s.Kind == verb.SubjectRead && strings.Contains(s.Form, ".lock.") && !forJobs {
				send(admin, node, s.In("b", "x"))
			}
		case verb.SubjectEvents:
			send(node, client, s.In("a", "x"))
		case verb.SubjectWatch:
			send(node, client, s.In("a", "x"))
			send(node, admin, s.In("b", "x"))
		case verb.SubjectOperator:
			send(admin, node, s.In("b", "x"))
			send(admin, node, verb.UserSubject("<user>", s.In("b", "x")))
		case verb.SubjectStatus:
			send(admin, node, s.In("b", "x"))
		case verb.SubjectMembers:
			send(node, admin, s.Form)
		default:
			send(node, node, s.In("b", "x"))
		}
	}
	return client, admin, node
}

// samplePermissions returns a block of the sample configuration, with <user> in place of each key.
func samplePermissions(t *testing.T, name string) roleSubjects {
	t.Helper()
	block := findInFile(t, natsSample, `(?s)\n`+name+`: \{(.*?)\n\}`)[1]
	parsed, err := conf.Parse(regexp.MustCompile(`U[A-Z0-9]{55}`).ReplaceAllString(block, "<user>"))
	testenv.Must(t, err)
	allowed := roleSubjects{}
	for action, list := range parsed {
		for _, subject := range list.([]any) {
			allowed[action] = append(allowed[action], subject.(string))
		}
	}
	return allowed
}

// documentedPermissions returns a row of the manual's table, with the braces expanded.
func documentedPermissions(t *testing.T, role string) roleSubjects {
	t.Helper()
	row := findInFile(t, accessPage, `\n\| `+role+` \|(.*)\|(.*)\|`)
	allowed := roleSubjects{}
	for i, action := range []string{"publish", "subscribe"} {
		for item := range strings.SplitSeq(row[i+1], ", ") {
			head, rest, _ := strings.Cut(strings.Trim(item, " `"), "{")
			choices, tail, _ := strings.Cut(rest, "}")
			for choice := range strings.SplitSeq(choices, ",") {
				allowed[action] = append(allowed[action], head+choice+tail)
			}
		}
	}
	return allowed
}

func TestSamplePermissionsCoverEverySubject(t *testing.T) {
	t.Parallel()
	client, admin, node := requiredSubjects()
	for _, role := range []struct {
		block, row string
		required   roleSubjects
	}{
		{"ALLOW_CLIENT_OF_A", "Client of namespace `a`", client},
		{"ALLOW_OPERATOR", "Admin", admin},
		{"ALLOW_NODE", "Node", node},
	} {
		for source, allowed := range map[string]roleSubjects{
			role.block + " in " + natsSample: samplePermissions(t, role.block),
			role.row + " in " + accessPage:   documentedPermissions(t, role.row),
		} {
			for action, required := range role.required {
				for _, subject := range required {
					if !slices.ContainsFunc(allowed[action], func(p string) bool { return server.SubjectsCollide(p, subject) }) {
						t.Errorf("%s may not %s to %s, want that permission", source, action, subject)
					}
				}
			}
		}
	}
}

// TestSampleImportsCoverEverySubject runs the manual's accounts, with a client in the importing one.
func TestSampleImportsCoverEverySubject(t *testing.T) {
	t.Parallel()
	accounts := strings.NewReplacer(
		"COORDD {", "COORDD { users: [{user: node, password: p}]",
		"BILLING {", "BILLING { users: [{user: app, password: p}]",
	).Replace(findInFile(t, accessPage, `(?s)\n    accounts \{.*?\n    \}\n`)[0])
	var opts server.Options
	testenv.Must(t, opts.ProcessConfigString(accounts))
	addr := nodetest.FreeAddr(t)
	url := nodetest.StartExternalNATS(t, addr, opts).ClientURL()
	nodetest.Start(t, nodetest.ExternalConfig(t, "n1", "nats://node:p@"+addr, "")).WaitReady()

	login := nats.UserInfo("app", "p")
	app := dialNATS(t, url, login)
	exporter := dialNATS(t, url, nats.UserInfo("node", "p"))
	client, _, _ := requiredSubjects()
	for _, subject := range append(client["publish"], subjects.ClusterStatus) {
		if !exporter.responds(subject) {
			t.Fatalf("the node accepted an invalid request on %s, want BAD_REQUEST", subject)
		}
		if _, err := app.nc.Request(subject, []byte(`{"nonsense":1}`), testenv.Timeout); err != nil {
			t.Fatalf("a request on %s from the importing account returned %v, want a response", subject, err)
		}
	}
	for _, subject := range client["subscribe"] {
		sub, err := app.nc.SubscribeSync(subject)
		testenv.Must(t, err)
		testenv.Must(t, app.nc.Flush())
		testenv.Must(t, exporter.nc.Publish(subject, nil))
		if _, err := sub.NextMsg(testenv.Timeout); err != nil {
			t.Fatalf("waiting on %s in the importing account returned %v, want an event", subject, err)
		}
	}
	useAll(t, connect(t, url, "a", login))
}

// The samples use the option as a variable, which must not disable it on a server that knows it.
func TestSamplesDisableProducerStalls(t *testing.T) {
	t.Parallel()
	for _, path := range []string{natsSample, "../../deploy/compose/nats/nats-server.conf"} {
		var opts server.Options
		testenv.Must(t, opts.ProcessConfigString(findInFile(t, path, `\nno_fast_producer_stall.*\n.*\n`)[0]))
		if !opts.NoFastProducerStall {
			t.Errorf("parsing %s left NoFastProducerStall false, want true", path)
		}
	}
}
