package natsconn

import (
	"slices"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	t.Parallel()
	for text, want := range map[string][]string{
		"127.0.0.1":                            {"nats://127.0.0.1"},
		"localhost:4222":                       {"nats://localhost:4222"},
		"[::1]:4222":                           {"nats://[::1]:4222"},
		"nats://a:4222, tls://b\nwss://c:443,": {"nats://a:4222", "tls://b", "wss://c:443"},
		"nats://u:p@a,u:p@b":                   {"nats://u:p@a", "nats://u:p@b"},
		"a,nats://u:p;w@b":                     {"nats://a", "nats://u:p;w@b"},
		"NATS://u:p%7Bw@a:4222/":               {"NATS://u:p%7Bw@a:4222/"},
	} {
		if got, err := ParseURLs(text); err != nil || !slices.Equal(got, want) {
			t.Errorf("ParseURLs(%q) = %q, %v, want %q", text, got, err, want)
		}
	}
}

// TestURLErrorsHidePassword uses malformed URLs for which url.Parse would quote all or part of the
// password.
func TestURLErrorsHidePassword(t *testing.T) {
	t.Parallel()
	for text, says := range map[string]string{
		"nats://ops:se{cret@127.0.0.1:4222": "%7B for {",
		"nats://ops:se/cret@127.0.0.1:4222": "%2F for /",
		"nats://ops:se#cret@127.0.0.1:4222": "special characters",
		"nats://ops:se%cret@127.0.0.1:4222": "special characters",
		"nats://ops:se,cret@127.0.0.1:4222": `"nats://…@127.0.0.1:4222" has special characters in the user name or password`,
		"nats://ops:12,cret@127.0.0.1:4222": "%2C for a comma",
		"nats://ops:12 cret@127.0.0.1:4222": "special characters",
		"nats://ops:1,se,cret@127.0.0.1":    "special characters",
		"nats://ops:1@se,cret@127.0.0.1":    "special characters",
		"a:4222,ops:secret@b:4222":          "prefix each URL with nats://",
		"nats://ops:secret@a:x":             "invalid port",
		"nats://ops:secret":                 `invalid URL "nats://ops:…"`,
		"nats://ops:secret127.0.0.1:4222":   `invalid URL "nats://ops:…" (expected a URL like nats://host:4222): invalid port`,
		"nats://ops:se:cret":                `invalid URL "nats://ops:…"`,
		"ops:secret/":                       `invalid URL "nats://ops:…"`,
		"nats://ops:se%cret":                `invalid URL "nats://ops:…"`,
		"a:1;b:2":                           "separate URLs with commas or spaces, not ; or |",
		"nats://10.0.0.256:4222":            "10.0.0.256 is not a valid IP address",
		"010.0.0.1":                         "010.0.0.1 is not a valid IP address",
		"http://ops:secret@127.0.0.1":       "nats, tls, ws, wss",
		"nats://ops:secret@":                "missing host",
		"nats://ops:secret@::1:4222":        "brackets",
		"nats://a:0":                        "port 0",
		"nats://a:x":                        "invalid port",
		"::1:4222":                          "nats://[ADDRESS]:4222",
		" , ":                               "no URL",
	} {
		_, err := ParseURLs(text)
		if err == nil || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), "cret") {
			t.Errorf("ParseURLs(%q): %v, want one with %q and without the password", text, err, says)
		}
	}
}

func TestRedact(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"":                                    "",
		"nats://a:1,nats://b":                 "nats://a:1,nats://b",
		"nats://u:p@a:1,tls://u:p@b":          "nats://…@a:1,tls://…@b",
		"u:p@a:1,b":                           "…@a:1,b",
		"nats://u:p,q@r@a":                    "nats://…@a",
		"nats://a,nats://u:12,3@b nats://c/d": "nats://a,nats://…@b nats://c/d",
	} {
		if got := Redact(text); got != want {
			t.Errorf("Redact(%q) = %q, want %q", text, got, want)
		}
	}
}
