package gateway

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/test/testenv"
)

// A retry may reach a node of another release, which must derive the same values from the key.
func TestKeyValuesMatchThoseOfReleases(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"k", "a \"quoted\" \\ é \xff key", strings.Repeat("k", maxKeyBytes)} {
		c := &call{
			g:     &Gateway{cfg: Config{VersionLimit: func() uint32 { return version.V040 }}},
			r:     &http.Request{Header: http.Header{keyHeader: {text}, releaseHeader: {text}}},
			login: Login{Role: 1, User: "ann", Password: "pass word"},
			ns:    "orders",
		}
		released := func(purpose string) [sha256.Size]byte {
			return sha256.Sum256(fmt.Appendf(nil, "%s %d %q %q %q %q", purpose, 1, "ann", "pass word", "orders", text))
		}
		key, err := c.key()
		testenv.Must(t, err)
		if want := released("nonce"); key.plain.nonce != want || string(c.releasedNonce()) != string(want[:]) {
			t.Errorf("key %q has the nonce %x, and %x in a release; want %x", text, key.plain.nonce, c.releasedNonce(), want)
		}
		if want := released("secret"); key.plain.secret != want {
			t.Errorf("key %q has the secret %x, want %x", text, key.plain.secret, want)
		}
		sealKey := released("seal")
		block, err := aes.NewCipher(sealKey[:])
		testenv.Must(t, err)
		seal, err := cipher.NewGCMWithRandomNonce(block)
		testenv.Must(t, err)
		if plain, ok := key.Open(seal.Seal(nil, nil, []byte("secret"), nil)); string(plain) != "secret" {
			t.Errorf("key %q opened a release's sealed secret as %q, %t; want \"secret\"", text, plain, ok)
		}
	}
}
