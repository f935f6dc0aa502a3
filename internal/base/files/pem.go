package files

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

// Certificates parses all certificates in a PEM file. It returns an error if there are none.
func Certificates(text []byte) (list []*x509.Certificate, err error) {
	blocks, err := pemBlocks(text, "certificate")
	if err != nil {
		return nil, err
	}
	for i, b := range blocks {
		switch b.Type {
		case "CERTIFICATE", "X509 CERTIFICATE":
			cert, err := x509.ParseCertificate(b.Bytes)
			if err != nil {
				return nil, fmt.Errorf("certificate %d in the file is corrupt: %w", i+1, err)
			}
			list = append(list, cert)
		case "TRUSTED CERTIFICATE":
			return nil, errors.New(
				"unsupported OpenSSL format TRUSTED CERTIFICATE: convert the file with `openssl x509 -in FILE`")
		case "PKCS7":
			return nil, errors.New(
				"unsupported PKCS #7 format: convert the file with `openssl pkcs7 -in FILE -print_certs`")
		}
	}
	if len(list) == 0 {
		return nil, fmt.Errorf("no certificate in the file, only %s", kinds(blocks))
	}
	return list, nil
}

// CertPool returns the certificates in a PEM file as a pool of CAs.
func CertPool(text []byte) (*x509.CertPool, error) {
	list, err := Certificates(text)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	for _, c := range list {
		pool.AddCert(c)
	}
	return pool, nil
}

// PrivateKey returns the first private key in a PEM file.
func PrivateKey(text []byte) (*pem.Block, error) {
	blocks, err := pemBlocks(text, "private key")
	if err != nil {
		return nil, err
	}
	for _, b := range blocks {
		switch {
		case b.Type == "ENCRYPTED PRIVATE KEY", strings.Contains(b.Headers["Proc-Type"], "ENCRYPTED"):
			return nil, errors.New(
				"encrypted keys are not supported: decrypt the key with `openssl pkey -in FILE -out PLAIN`")
		case b.Type == "OPENSSH PRIVATE KEY":
			return nil, errors.New(
				"SSH keys are not supported: create a key with `coordd pki` or `openssl genpkey -algorithm ed25519`")
		case strings.HasSuffix(b.Type, "PRIVATE KEY"):
			return b, nil
		}
	}
	return nil, fmt.Errorf("no private key in the file, only %s", kinds(blocks))
}

// KeyPair parses a TLS certificate from the contents of a certificate file and a key file.
func KeyPair(cert, private []byte) (tls.Certificate, error) {
	chain, err := Certificates(cert)
	if err != nil {
		return tls.Certificate{}, err
	}
	k, err := PrivateKey(private)
	if err != nil {
		return tls.Certificate{}, err
	}
	var plain bytes.Buffer
	for _, c := range chain {
		_ = pem.Encode(&plain, &pem.Block{Type: "CERTIFICATE", Bytes: c.Raw}) // cannot fail
	}
	return tls.X509KeyPair(plain.Bytes(), pem.EncodeToMemory(k))
}

const pemBegin = "-----BEGIN "

// pemBlocks returns all PEM blocks in a file, or an error if there are none. Explanatory text
// between blocks is allowed, but a malformed block is not.
func pemBlocks(text []byte, expected string) (blocks []*pem.Block, err error) {
	plain := plainText(text)
	if strings.TrimSpace(plain) == "" {
		return nil, errors.New("file is empty")
	}
	parts := strings.Split(plain, pemBegin)
	if len(parts) == 1 && text[0] == 0x30 { // an ASN.1 sequence
		return nil, errors.New("file is in binary format (DER or PKCS #12), not PEM: " +
			"convert it with `openssl x509`, `openssl pkey` or `openssl pkcs12`")
	}
	line := 1
	for i, part := range parts {
		between := part
		if i > 0 {
			block, rest := pem.Decode([]byte(pemBegin + part))
			if block == nil {
				kind := pemLabel.FindString(part) // the rest may be a private key
				return nil, fmt.Errorf("PEM block %d (%s) is corrupt or truncated", i, strings.TrimSpace(kind))
			}
			block.Type = strings.ToUpper(strings.Join(strings.Fields(block.Type), " "))
			blocks, between = append(blocks, block), string(rest)
		}
		if err := unparsedError(between, line+strings.Count(part, "\n")-strings.Count(between, "\n")); err != nil {
			return nil, err
		}
		line += strings.Count(part, "\n")
	}
	if len(blocks) == 0 {
		return nil, fmt.Errorf("no PEM-encoded %s in the file", expected)
	}
	return blocks, nil
}

var (
	pemBoundary = regexp.MustCompile(
		`(?i)\p{Pd}\s*(BEGIN|END)\s*((X509|TRUSTED|ENCRYPTED|RSA|EC|PRIVATE)\s*)*(CERTIFICATE|KEY)`)
	pemLabel   = regexp.MustCompile(`^[A-Za-z0-9 ]{0,24}`)
	base64Line = regexp.MustCompile(`^[A-Za-z0-9+/]{60,}=*$`)
)

// unparsedError returns an error for the first line in text that looks like binary data or part of
// a malformed block. text is the input between two blocks and starts at line number first.
func unparsedError(text string, first int) error {
	for i, line := range strings.Split(text, "\n") {
		switch {
		case strings.Contains(line, "\uFFFD"),
			strings.ContainsFunc(line, func(r rune) bool { return !unicode.IsPrint(r) && !unicode.IsSpace(r) }):
			return fmt.Errorf(
				"line %d contains binary data: convert the appended certificate to PEM with `openssl x509 -inform DER`",
				first+i)
		case pemBoundary.MatchString(line),
			base64Line.MatchString(line) && line != strings.ToUpper(line) && line != strings.ToLower(line):
			// Require mixed case, so that hex checksums do not match.
			return fmt.Errorf("line %d is part of a PEM block with a malformed first or last line: "+
				"expected -----BEGIN CERTIFICATE----- and -----END CERTIFICATE-----, "+
				"with five dashes at each end", first+i)
		}
	}
	return nil
}

// plainText strips byte order marks, UTF-16 zero bytes, surrounding spaces and comments, and
// normalizes line endings. It preserves line numbers.
func plainText(text []byte) string {
	// Partly UTF-16, as appended by PowerShell's >>.
	if bytes.IndexByte(text, 0) >= 0 && bytes.Contains(text, []byte("-----")) {
		for _, sign := range []string{"\xFF\xFE", "\xFE\xFF", "\x00"} {
			text = bytes.ReplaceAll(text, []byte(sign), nil)
		}
	}
	normalizer := strings.NewReplacer("\r\n", "\n", "\r", "\n", "\uFEFF", "")
	lines := strings.Split(normalizer.Replace(string(DecodeText(text))), "\n")
	for i, line := range lines {
		lines[i] = strings.Trim(line, " \t\x1A") // 0x1A is the DOS end-of-file marker
		if strings.HasPrefix(lines[i], "#") {
			lines[i] = ""
		}
	}
	return strings.Join(lines, "\n") + "\n"
}

func kinds(blocks []*pem.Block) string {
	var names []string
	for _, b := range blocks {
		names = append(names, b.Type)
	}
	return strings.Join(names, ", ")
}
