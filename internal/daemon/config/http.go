package config

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/base/scalar"
	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/natsserver/access"
	"github.com/coordd/coordd/internal/protocol/natsconn"
)

// requiredTokenLength is the minimum length of a console token. Randomly generated tokens are
// longer.
const requiredTokenLength = 16

// HasTokens reports whether a token file is configured.
func (c *Config) HasTokens() bool {
	return c.ConsoleTokenFile != "" || c.ConsoleOperatorTokenFile != ""
}

// LoadTokens reads the token files, and returns warnings about their contents. A # starts a comment.
func (c *Config) LoadTokens() (tokens *gateway.Tokens, warnings []string, err error) {
	read := func(setting, path string) ([]string, error) {
		list, err := readTokens(setting, path)
		if slices.ContainsFunc(list, scalar.MayHaveVariable) {
			warnings = append(warnings, scalar.VariableWarning("a token in --"+setting))
		}
		return list, err
	}
	readers, err := read("console-token-file", c.ConsoleTokenFile)
	if err != nil {
		return nil, nil, err
	}
	operators, err := read("console-operator-token-file", c.ConsoleOperatorTokenFile)
	return gateway.NewTokens(readers, operators), warnings, err
}

func readTokens(setting, path string) (tokens []string, err error) {
	if path == "" {
		return nil, nil
	}
	text, err := access.ReadSecret(path)
	if err != nil {
		return nil, Errorf(setting, "%w", err)
	}
	for line := range strings.Lines(string(files.DecodeText(text))) {
		line, _, _ = strings.Cut(line, "#")
		for _, token := range natsconn.SplitList(line) {
			if len(token) < requiredTokenLength && scalar.HasVariable(line) {
				return nil, Errorf(setting, "%s", scalar.VariableWarning("a token in "+path))
			}
			if len(token) < requiredTokenLength {
				return nil, Errorf(setting,
					"%s contains a token of %d characters: use at least %d, for example from `openssl rand -hex 16`",
					path, len(token), requiredTokenLength)
			}
			tokens = append(tokens, token)
		}
	}
	if len(tokens) == 0 {
		return nil, Errorf(setting, "%s contains no tokens", path)
	}
	return tokens, nil
}

// completeAPI validates the settings of the HTTP API.
func (c *Config) completeAPI() error {
	for i, origin := range c.HTTPOrigins {
		origin = strings.ToLower(strings.TrimSuffix(strings.TrimSpace(origin), "/"))
		if !gateway.CheckOrigin(origin) {
			return Errorf("http-origins",
				"invalid origin %q: must be scheme://host[:port], such as https://ops.example.org", c.HTTPOrigins[i])
		}
		c.HTTPOrigins[i] = origin
	}
	if _, err := ParseTrustedProxies(c.HTTPTrustedProxies); err != nil {
		return err
	}
	_, _, err := c.LoadTokens()
	return err
}

// RequiresLogin reports whether NATS authenticates clients. The HTTP API then needs no client
// certificate.
func (c *Config) RequiresLogin() bool {
	l := c.NATSLogin
	l.CAFile = "" // the CA authenticates the server, not the node
	return c.NATSUsers != "" ||
		c.NATSExternal != "" && (!l.isZero() || natsconn.WithoutUsers(c.NATSExternal) != c.NATSExternal)
}

// ParseTrustedProxies parses the addresses and networks of --http-trusted-proxies.
func ParseTrustedProxies(list []string) (proxies []netip.Prefix, err error) {
	for _, text := range list {
		text = strings.TrimSpace(text)
		network, err := netip.ParsePrefix(text)
		if addr, bad := netip.ParseAddr(text); bad == nil {
			network, err = addr.Prefix(addr.BitLen())
		}
		if err != nil {
			return nil, Errorf("http-trusted-proxies",
				"invalid value %q: must be an IP address or a network such as 10.0.0.0/24", text)
		}
		if addr := network.Addr(); addr.Is4In6() && network.Bits() >= 96 {
			network = netip.PrefixFrom(addr.Unmap(), network.Bits()-96)
		}
		proxies = append(proxies, network)
	}
	return proxies, nil
}
