package files

import "testing"

func TestDecode(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"":                            "",
		"secret\n":                    "secret\n",
		"\uFEFFsecret\r\n":            "secret\r\n",
		"\xFF\xFEs\x00\xE9\x00\n\x00": "sé\n",
		"\xFE\xFF\x00s\x00\xE9\x00\n": "sé\n",
	} {
		if got := string(DecodeText([]byte(text))); got != want {
			t.Errorf("DecodeText(%q) = %q, want %q", text, got, want)
		}
	}
}
