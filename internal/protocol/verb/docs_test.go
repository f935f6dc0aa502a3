package verb

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// otherSubjects documents the subjects that belong to no verb: the placeholder that replaces
// <name>, and the second column.
var otherSubjects = map[string][2]string{
	"coord.v1.<ns>.evt.<name>":    {"<session>", "no responder: subscribe to receive grants and losses"},
	"coord.v1.<ns>.watch.<name>":  {"<name>", "no responder: subscribe to receive the events of a lock or an election; `coord.v1.<ns>.watch.>` for all of them"},
	"coord.node.v1.<name>.status": {"<node>", "that node"},
	"coord.cluster.v1.status":     {"", "every node, one response each"},
	"coord.cluster.v1.members":    {"", "no responder: subscribe to receive [membership events](#membership-events)"},
	"coord.node.v1.<name>.probe":  {"<node>", "that node: used by the nodes themselves"},
	BeaconSubject:                 {"", "the nodes, on an external NATS server: leaders announce themselves, so that two clusters detect each other"},
}

// responder returns the second column for a verb.
func responder(v *Spec) string {
	switch {
	case v.ForOperators():
		return "the leader; requires admin permission"
	case v.Scope == AnyNode:
		return "[one node](#reads-at-any-node), leader or not"
	case v.Scope == Stale:
		return "every node: use the first response"
	case v == TSWindow:
		return "the leader"
	case v == Batch:
		return "the leader: several commands of one session, in one log entry"
	}
	return "the leader"
}

// family is the subjects that differ only in the last token of the verb.
type family struct {
	head, tail, responder string
	actions               []string
}

func (f *family) String() string {
	actions := strings.Join(slices.Sorted(slices.Values(f.actions)), ",")
	if len(f.actions) > 1 {
		actions = "{" + actions + "}"
	}
	return f.head + actions + f.tail
}

func subjectTable(t *testing.T) string {
	var families, others []*family
	for _, s := range Subjects() {
		v := s.Verb
		if v == nil {
			doc, ok := otherSubjects[s.Form]
			if !ok {
				t.Errorf("%s is not documented", s.Form)
			}
			others = append(others, &family{head: strings.Replace(s.Form, "<name>", doc[0], 1), responder: doc[1]})
			continue
		}
		prefix, tail, _ := strings.Cut(s.Form, v.Name)
		if strings.Contains(v.Route, "{pool}") {
			tail = strings.Replace(tail, "<name>", "<pool>", 1)
		}
		dot := strings.LastIndexByte(v.Name, '.') + 1
		head := prefix + v.Name[:dot]
		i := slices.IndexFunc(families, func(f *family) bool { return f.head == head && f.tail == tail })
		if i < 0 {
			i, families = len(families), append(families, &family{head: head, tail: tail, responder: responder(v)})
		}
		families[i].actions = append(families[i].actions, v.Name[dot:])
	}
	// Families with the same head share a row.
	var heads []string
	forms, responders := map[string][]string{}, map[string]string{}
	for _, f := range append(families, others...) {
		if forms[f.head] == nil {
			heads = append(heads, f.head)
		}
		forms[f.head], responders[f.head] = append(forms[f.head], f.String()), f.responder
	}
	var b strings.Builder
	b.WriteString("| Subject | Responder |\n|---|---|\n")
	for _, head := range heads {
		fmt.Fprintf(&b, "| `%s` | %s |\n", strings.Join(forms[head], "`, `"), responders[head])
	}
	return b.String()
}

// TestReferenceSubjects compares the table in docs/protocol.md with Subjects. With
// COORDD_UPDATE_DOCS=1 the test writes the table instead.
func TestReferenceSubjects(t *testing.T) {
	t.Parallel()
	const (
		page  = "../../../docs/protocol.md"
		begin = "<!-- subjects: written by `make generate` -->\n"
		end   = "<!-- end -->\n"
	)
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	head, rest, begins := strings.Cut(string(text), begin)
	got, tail, ends := strings.Cut(rest, end)
	switch want := subjectTable(t); {
	case !begins || !ends:
		t.Fatal("docs/protocol.md lacks the markers of the subject table")
	case got == want:
	case os.Getenv("COORDD_UPDATE_DOCS") == "":
		t.Error("the subject table in docs/protocol.md is out of date: run `make generate`")
	default:
		if err := os.WriteFile(page, []byte(head+begin+want+end+tail), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func TestQuotasAreInRunbook(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../../docs/alerts.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "## CoorddRefusals\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, label := range Quotas() {
		if !strings.Contains(section, "`"+label+"`:") {
			t.Errorf("CoorddRefusals in docs/alerts.md does not explain the quota %s", label)
		}
	}
}

func TestAuditedVerbsAreInManual(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../../docs/audit.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range All() {
		if v.Audit && !strings.Contains(string(text), "`"+v.Name+"`") {
			t.Errorf("docs/audit.md does not list the audited verb %s", v)
		}
	}
}
