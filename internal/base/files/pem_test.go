package files

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

// newPair returns a new PEM-encoded certificate and key.
func newPair(t *testing.T, name string) (cert, key []byte) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})
}

func join(parts ...[]byte) []byte { return bytes.Join(parts, nil) }

// toUTF16 encodes text as UTF-16, which Windows calls "Unicode".
func toUTF16(text []byte) []byte {
	out := []byte{0xFF, 0xFE}
	for _, u := range utf16.Encode([]rune(string(text))) {
		out = append(out, byte(u), byte(u>>8))
	}
	return out
}

// TestPEMFileEncodings parses two CA certificates in one file, as various editors, operating
// systems and cat produce it.
func TestPEMFileEncodings(t *testing.T) {
	t.Parallel()
	a, aKey := newPair(t, "a")
	b, _ := newPair(t, "b")
	mark := []byte("\uFEFF")
	for name, text := range map[string][]byte{
		"as they are":              join(a, b),
		"a mark before the first":  join(mark, a, b),
		"a mark before the second": join(a, mark, b),
		"without a line end":       join(bytes.TrimSpace(a), b),
		"lines of Windows":         bytes.ReplaceAll(join(a, b), []byte("\n"), []byte("\r\n")),
		"lines of an old Mac":      bytes.ReplaceAll(join(a, b), []byte("\n"), []byte("\r")),
		"moved to the right":       bytes.ReplaceAll(join([]byte("\n"), a, b), []byte("\n"), []byte("\n    ")),
		"UTF-16":                   toUTF16(join(a, b)),
		"a key between them":       join(a, aKey, b),
		"UTF-16 behind UTF-8":      join(a, toUTF16(b)),
		"UTF-8 behind UTF-16":      join(toUTF16(a), b),
		"the end of a file of DOS": join(a, b, []byte{0x1A}),
		"a comment and a name":     join([]byte("# -----BEGIN CERTIFICATE-----\n# MII\n"), a, []byte("\nB\xFCro, Root CA 2\n================\n"), b),
		"in other letters":         bytes.ReplaceAll(join(a, b), []byte(" CERTIFICATE"), []byte(" Certificate")),
		"a checksum between them":  join(a, []byte(strings.Repeat("0a1b", 16)+"\n"), b),
		"openssl text output":      join([]byte("Certificate:\n    Data:\n"), a, []byte("subject=CN=b\n"), b),
	} {
		list, err := Certificates(text)
		if err != nil || len(list) != 2 || list[0].Subject.CommonName != "a" || list[1].Subject.CommonName != "b" {
			t.Errorf("%s: %d certificates, %v", name, len(list), err)
		}
		if _, err := KeyPair(text, join(mark, aKey)); err != nil {
			t.Errorf("%s, with its key: %v", name, err)
		}
	}
}

func TestPEMErrorsNameTheCause(t *testing.T) {
	t.Parallel()
	a, key := newPair(t, "a")
	b, other := newPair(t, "b")
	damaged := bytes.Replace(b, []byte("MII"), []byte("M!I"), 1)
	block := func(kind string) []byte { return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: []byte("any")}) }
	der, _ := pem.Decode(a)
	second := strconv.Itoa(bytes.Count(a, []byte("\n")) + 1)
	for _, test := range []struct {
		name string
		text []byte
		want string
	}{
		{"empty", []byte(" \n"), "file is empty"},
		{"the second is damaged", join(a, damaged), "PEM block 2 (CERTIFICATE) is corrupt or truncated"},
		{"the last is cut off", join(a, b[:len(b)-40]), "PEM block 2 (CERTIFICATE) is corrupt or truncated"},
		{"a dash is lost", join(a, b[1:]), "line " + second + " is part of a PEM block with a malformed first or last line"},
		{"no first line", join(a, b[len("-----BEGIN CERTIFICATE-----\n"):]), "line " + second + " is part of a PEM block"},
		{"no space", join(a, bytes.Replace(b, []byte("BEGIN "), []byte("BEGIN"), 1)), "line " + second + " is part of a PEM block"},
		{"small letters", join(a, bytes.Replace(b, []byte("BEGIN"), []byte("begin"), 1)), "line " + second + " is part of a PEM block"},
		{"typographic dashes", join(a, bytes.ReplaceAll(b, []byte("-----"), []byte("––-"))), "line " + second + " is part of a PEM block"},
		{"alone, and a dash is lost", a[1:], "line 1 is part of a PEM block"},
		{"the first has lost a dash", join(a[1:], b), "line 1 is part of a PEM block"},
		{"binary behind text", join(a, der.Bytes), "line " + second + " contains binary data"},
		{"binary behind UTF-16", join(toUTF16(a), der.Bytes), "contains binary data"},
		{"no certificate in the file", block("CERTIFICATE"), "certificate 1 in the file is corrupt"},
		{"binary", der.Bytes, "file is in binary format"},
		{"OpenSSL format", join(a, block("TRUSTED CERTIFICATE")), "`openssl x509 -in FILE`"},
		{"PKCS #7", block("PKCS7"), "-print_certs"},
		{"a key", key, "only PRIVATE KEY"},
		{"something else", []byte("hello"), "no PEM-encoded certificate in the file"},
	} {
		if _, err := Certificates(test.text); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v, want %q", test.name, err, test.want)
		}
	}
	for _, test := range []struct {
		name string
		text []byte
		want string
	}{
		{"empty", nil, "file is empty"},
		{"encrypted", block("ENCRYPTED PRIVATE KEY"), "encrypted keys are not supported"},
		{"encrypted in the old way", pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED"}, Bytes: []byte("any")}), "encrypted keys are not supported"},
		{"for SSH", block("OPENSSH PRIVATE KEY"), "SSH keys are not supported"},
		{"a certificate", a, "no private key in the file, only CERTIFICATE"},
	} {
		if _, err := PrivateKey(test.text); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v, want %q", test.name, err, test.want)
		}
	}
	if _, err := KeyPair(a, other); err == nil {
		t.Error("the key of another certificate was accepted")
	}
}
