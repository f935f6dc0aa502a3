package natsconn

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
)

// encodings returns text as different editors save it.
func encodings(text []byte) map[string]string {
	wide := "\xFF\xFE"
	for _, u := range utf16.Encode([]rune(string(text))) {
		wide += string([]byte{byte(u), byte(u >> 8)})
	}
	return map[string]string{"as it is": string(text), "with a mark": "\uFEFF" + string(text), "UTF-16": wide,
		"lines of Windows": strings.ReplaceAll(string(text), "\n", "\r\n")}
}

func TestCredentialFileEncodings(t *testing.T) {
	t.Parallel()
	user, _ := nkeys.CreateUser()
	account, _ := nkeys.CreateAccount()
	public, _ := user.PublicKey()
	seed, _ := user.Seed()
	token, err := jwt.NewUserClaims(public).Encode(account)
	if err != nil {
		t.Fatal(err)
	}
	creds, err := jwt.FormatUserConfig(token, seed)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "file")
	try := func(how, text string, option func(string, Reader) (nats.Option, error), check func(*nats.Options) bool) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		var o nats.Options
		set, err := option(path, os.ReadFile)
		if err == nil {
			err = set(&o)
		}
		if err != nil {
			t.Errorf("%s: %v", how, err)
			return
		}
		signed, err := o.SignatureCB([]byte("nonce"))
		if err != nil || user.Verify([]byte("nonce"), signed) != nil || !check(&o) {
			t.Errorf("%s: wrong identity or invalid signature: %v", how, err)
		}
	}
	for how, text := range encodings(creds) {
		try("credentials "+how, text, Credentials, func(o *nats.Options) bool {
			got, err := o.UserJWT()
			return err == nil && got == token
		})
	}
	for how, text := range encodings(append(seed, '\n')) {
		try("seed "+how, text, NKey, func(o *nats.Options) bool { return o.Nkey == public })
	}
}

func TestCredentialErrorsNameTheCause(t *testing.T) {
	t.Parallel()
	account, _ := nkeys.CreateAccount()
	seed, _ := account.Seed()
	for text, want := range map[string]string{"": "no NKey seed", "hello": "no NKey seed", string(seed): "not a user seed"} {
		read := func(string) ([]byte, error) { return []byte(text), nil }
		for _, option := range []func(string, Reader) (nats.Option, error){Credentials, NKey} {
			if _, err := option("file", read); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%v, want %q", err, want)
			}
		}
	}
}
