//go:build unix

package testenv

import (
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
)

// UnmarshalJSON restores a profile for clients in another process. The result cannot issue
// certificates.
func (p *Profile) UnmarshalJSON(data []byte) error {
	type fields Profile // without this method
	if err := json.Unmarshal(data, (*fields)(p)); err != nil {
		return err
	}
	if !p.Secure() {
		return nil
	}
	pem, err := os.ReadFile(p.CA)
	if err != nil {
		return err
	}
	p.roots = x509.NewCertPool()
	if !p.roots.AppendCertsFromPEM(pem) {
		return fmt.Errorf("failed to parse the CA certificate %s", p.CA)
	}
	return nil
}
