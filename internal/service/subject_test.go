package service

import (
	"encoding/base64"
	"strings"
	"testing"
	"unicode/utf8"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func b64(s string) string { return "~" + base64.RawURLEncoding.EncodeToString([]byte(s)) }

func code(e *coorddv1.Error) string {
	if e == nil {
		return ""
	}
	return e.Code
}

func TestSubjects(t *testing.T) {
	t.Parallel()
	acquire, open, get := verb.LockAcquire, verb.SessionOpen, verb.StaleLockGet
	for _, tc := range []struct {
		v                       *verb.Spec
		subject, ns, name, code string
	}{
		{acquire, "coord.v1.default.lock.acquire.demo", "default", "demo", ""},
		{acquire, "coord.v1.a_b-C9.lock.acquire.x/y", "a_b-C9", "x/y", ""},
		{acquire, "coord.v1.default.lock.acquire." + b64("a b"), "default", "a b", ""},
		{acquire, "coord.v1.default.lock.acquire", "", "", "BAD_NAME"},
		{acquire, "coord.v1.default.lock.acquire.", "", "", "BAD_NAME"},
		{acquire, "coord.v1.default.lock.acquire.a.b", "", "", "BAD_NAME"},
		{acquire, "coord.v1." + strings.Repeat("n", 65) + ".lock.acquire.a", "", "", "BAD_NAME"},
		{acquire, "coord.v1." + strings.Repeat("n", 64) + ".lock.acquire.a", strings.Repeat("n", 64), "a", ""},
		{acquire, "coord.v1.a/b.lock.acquire.a", "", "", "BAD_NAME"},
		{acquire, "coord.v1.a=b.lock.acquire.a", "", "", "BAD_NAME"},
		{acquire, "coord.v1..lock.acquire.a", "", "", "BAD_NAME"},
		{acquire, "coord.v1.~YQ.lock.acquire.a", "", "", "BAD_NAME"},
		{acquire, "coord.v2.default.lock.acquire.a", "", "", "BAD_NAME"},
		{acquire, "coord.v1.default.lock.release.a", "", "", "BAD_NAME"},
		{acquire, "coord.v1.default.lock.acquires", "", "", "BAD_NAME"},
		{open, "coord.v1.default.session.open", "default", "", ""},
		{open, "coord.v1.default.session.open.x", "", "", "BAD_NAME"},
		{get, "coord.v1.default.stale.lock.get.x", "default", "x", ""},
	} {
		ns, name, e := parseSubject(tc.v, tc.subject)
		if code(e) != tc.code || e == nil && (ns != tc.ns || name != tc.name) {
			t.Errorf("%s: %q %q %v, want %q %q %q", tc.subject, ns, name, e, tc.ns, tc.name, tc.code)
		}
	}
	for subject, want := range map[string]string{
		"coord.admin.v1.lock.force-release.default.demo": "",
		"coord.admin.v1.lock.force-release.default":      "BAD_NAME",
		"coord.admin.v1.lock.force-release.a/b.demo":     "BAD_NAME",
		"coord.admin.v1.lock.force-release.default.a.b":  "BAD_NAME",
		"coord.admin.v1.lock.force-release":              "BAD_NAME",
		"coord.admin.v1.other":                           "BAD_NAME",
	} {
		ns, name, e := parseOperatorSubject(verb.LockForceRelease, subject)
		if code(e) != want || e == nil && (ns != "default" || name != "demo") {
			t.Errorf("%s: %q %q %v, want %q", subject, ns, name, e, want)
		}
	}
}

// Each name has exactly one subject: any accepted subject re-encodes identically.
func FuzzSubject(f *testing.F) {
	for _, s := range []string{"coord.v1.default.lock.acquire.demo", "coord.v1.default.lock.acquire." + b64("a b"), "coord.v1.x.lock.acquire.~YQ",
		"coord.v1.default.lock.acquire", "coord.admin.v1.lock.force-release.default.x", "coord.v1.default.stale.lock.get.~", "coord.admin.v1.lock.force-release0.0", "", "coord.v1."} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, subject string) {
		for _, v := range verb.In(verb.Client, verb.AnyNode, verb.Stale) {
			ns, name, e := parseSubject(v, subject)
			if e != nil {
				checkError(t, e)
				continue
			}
			again := subjects.ClientPrefix + ns + "." + v.Name
			if v.Named {
				checkParsedName(t, name)
				again += "." + subjects.EncodeName(name)
			}
			if again != subject {
				t.Fatalf("%q is accepted as %q %q, which is written %q", subject, ns, name, again)
			}
		}
		if ns, name, e := parseOperatorSubject(verb.LockForceRelease, subject); e == nil {
			checkParsedName(t, name)
			_, subject := verb.SplitUserSubject(subject)
			if again := subjects.OperatorPrefix + "lock.force-release." + ns + "." + subjects.EncodeName(name); again != subject {
				t.Fatalf("%q is written %q", subject, again)
			}
		}
	})
}

func checkParsedName(t *testing.T, name string) {
	t.Helper()
	if name == "" || len(name) > 512 || !utf8.ValidString(name) || strings.ContainsFunc(name, func(r rune) bool { return r < 0x20 || r >= 0x7f && r < 0xa0 }) {
		t.Fatalf("accepted the name %q", name)
	}
}

// checkError checks that an error is safe to put in a header.
func checkError(t *testing.T, e *coorddv1.Error) {
	t.Helper()
	if _, ok := coorddv1.LookupCode(e.Code); !ok || e.Message == "" || strings.ContainsAny(e.Message, "\r\n\x00") || !utf8.ValidString(e.Message) {
		t.Fatalf("malformed error %v", e)
	}
}
