package certlogin

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/coordd/coordd/pkg/transport/credentials"
)

const (
	clusterScheme = "coordd"
	dnsScheme     = "dns"
)

var hostName = regexp.MustCompile(`^[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*$`)

// ParseName validates a name in the users file, and returns the name as [Trust.Verify] reports it.
func ParseName(text string) (string, error) {
	u, err := url.Parse(text)
	switch {
	case strings.Contains(text, "*"):
		return "", errors.New("patterns are not supported: list each name")
	case err != nil, u.Scheme == "", u.Opaque+u.Host+u.Path == "", strings.Contains(text, " "):
		return "", errors.New("must be a URI like spiffe://example.org/billing, or dns:NAME")
	case u.Scheme == "uri": // as OpenSSL prints the name
		return "", errors.New("omit the prefix URI")
	case u.Scheme == dnsScheme:
		_, host, _ := strings.Cut(text, ":")
		if !hostName.MatchString(host) {
			return "", errors.New("must be like dns:billing.example.org")
		}
		return dnsName(host), nil
	case u.Scheme == clusterScheme:
		name, err := credentials.NameOf(&x509.Certificate{URIs: []*url.URL{u}})
		if err != nil || name.Client == "" {
			return "", errors.New("must be like coordd://CLUSTER/client/NAME")
		}
	}
	return u.String(), nil
}

// CheckIssuer returns an error if none of a node's CAs can issue a name from [ParseName].
func CheckIssuer(name, cluster string, hasClientCA bool) error {
	rest, ofCluster := strings.CutPrefix(name, clusterScheme+"://")
	switch {
	case ofCluster && !strings.HasPrefix(rest, cluster+"/"):
		return fmt.Errorf("certificate name %s is not valid in cluster %q", name, cluster)
	case !ofCluster && !hasClientCA:
		return fmt.Errorf("certificate name %s requires --client-tls-ca", name)
	}
	return nil
}

func dnsName(host string) string { return dnsScheme + ":" + strings.ToLower(host) }

// workloadNames returns the names in cert that a client CA can issue.
func workloadNames(cert *x509.Certificate) (names []string) {
	for _, u := range cert.URIs {
		// The URI dns:NAME would bypass a CA's restrictions on DNS names.
		if u.Scheme != clusterScheme && u.Scheme != dnsScheme {
			names = append(names, u.String())
		}
	}
	for _, host := range cert.DNSNames {
		names = append(names, dnsName(host))
	}
	return names
}
