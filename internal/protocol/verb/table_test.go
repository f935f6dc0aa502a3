package verb

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/version"
)

func TestRowsAreComplete(t *testing.T) {
	t.Parallel()
	route := regexp.MustCompile(`^(GET|POST|PUT|DELETE) /\S+$`)
	for _, v := range All() {
		if Lookup(v.Name) != v {
			t.Errorf("%s: Lookup returns another row", v)
		}
		if v.Access == 0 || v.Request == nil || v.Reply == nil {
			t.Errorf("%s: Access, Request and Reply are required", v)
		}
		if version.Earliest(v.Since).Version != v.Since {
			t.Errorf("%s: Since is %d, want the version of a release", v, v.Since)
		}
		if !strings.HasSuffix(v.Doc, ".") {
			t.Errorf("%s: Doc is %q, want a sentence", v, v.Doc)
		}
		if v.Route != NoRoute && !route.MatchString(v.Route) {
			t.Errorf("%s: Route is %q, want a method and a path, or NoRoute", v, v.Route)
		}
	}
	if v := Lookup("lock.unknown"); v != nil {
		t.Errorf("Lookup of an unknown name returns %s", v)
	}
}

func TestRowsAreConsistent(t *testing.T) {
	t.Parallel()
	for _, v := range All() {
		has := func(field protoreflect.Name) bool {
			return v.Request.ProtoReflect().Descriptor().Fields().ByName(field) != nil
		}
		if v.NeedsSession() && !has("session") || v.Sequenced() && !has("seq") {
			t.Errorf("%s: the request lacks the fields that Session requires", v)
		}
		if v.NamesCluster && v.NamesVersion {
			t.Errorf("%s: has NamesCluster and NamesVersion, want at most one, because a response has one header", v)
		}
		if v.Batchable && v.Scope != Client {
			t.Errorf("%s: only client verbs can be in a batch", v)
		}
		// The gateway lets read-only tokens use every GET route.
		if strings.HasPrefix(v.Route, "GET ") && v.Access != Read {
			t.Errorf("%s: a GET route must not write", v)
		}
		prefix := map[Scope]string{AnyNode: "any.", Stale: "stale."}[v.Scope]
		switch {
		case (prefix == "") != (v.Base == nil):
			t.Errorf("%s: exactly the AnyNode and Stale verbs have a Base", v)
		case v.Base != nil && (v.Name != prefix+v.Base.Name || v.Access != Read):
			t.Errorf("%s: must mirror a read, and be named %s%s", v, prefix, v.Base)
		case v.Scope == AnyNode && v.Base.AtAnyNode() != v:
			t.Errorf("%s: AtAnyNode returns %s", v.Base, v.Base.AtAnyNode())
		}
	}
}

func TestLimitsMatchStateMachine(t *testing.T) {
	t.Parallel()
	for name, pair := range map[string][2]any{
		"MaxOwnerBytes":    {MaxOwnerBytes, machine.MaxOwnerBytes},
		"MaxMetadataBytes": {MaxMetadataBytes, machine.MaxMetadataBytes},
		"MaxNames":         {MaxNames, machine.MaxNames},
		"MaxLimit":         {MaxLimit, machine.MaxLimit},
		"MaxDelay":         {MaxDelay, time.Duration(machine.MaxDelay)},
		"MaxKeep":          {MaxKeep, time.Duration(machine.MaxKeep)},
		"MaxTTL":           {MaxTTL, time.Duration(machine.MaxTTL)},
	} {
		if pair[0] != pair[1] {
			t.Errorf("%s is %v, but the state machine enforces %v", name, pair[0], pair[1])
		}
	}
}

func TestQuotasCoverStateMachine(t *testing.T) {
	t.Parallel()
	for _, kind := range machine.Kinds() {
		if label := kind.QuotaLabel(); !slices.Contains(Quotas(), label) {
			t.Errorf("command kind %v reports the unknown quota %q", kind, label)
		}
	}
}

func TestOperatorActionsAreAudited(t *testing.T) {
	t.Parallel()
	others := []*Spec{SnapshotSave, IDDelete, IDAdvance, LockUnmark, LockResize, JobForget, ShardForget}
	for _, v := range All() {
		want := v.ForOperators() && v.Access == Write || slices.Contains(others, v)
		if v.Audit != want {
			t.Errorf("%s: Audit is %t, want %t", v, v.Audit, want)
		}
	}
}
