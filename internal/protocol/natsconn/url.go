package natsconn

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

const exampleURL = "nats://host:4222"

// Schemes lists the URL schemes that a NATS client supports.
var Schemes = []string{"nats", "tls", "ws", "wss"}

// ParseURLs parses a list of NATS URLs. A URL without a scheme, such as host:4222, defaults to
// nats://. Errors never include a password.
func ParseURLs(text string) ([]string, error) {
	urls := SplitList(text)
	if len(urls) == 0 {
		return nil, errors.New("no URL specified")
	}
	for i, u := range urls[1:] {
		// This item is the remainder of a password that contains a comma, not another server.
		if !strings.Contains(u, "://") && strings.Contains(u, "@") && userInfo(u) != userInfo(urls[i]) {
			return nil, fmt.Errorf("%q %w, %%2C for a comma; if this is a list, prefix each URL with nats://",
				Redact(text), ErrUser)
		}
	}
	for i, u := range urls {
		if !strings.Contains(u, "://") {
			u = "nats://" + u
		}
		if err := CheckURL(u, exampleURL, Schemes...); err != nil {
			return nil, err
		}
		urls[i] = u
	}
	return urls, nil
}

// userInfo returns the credentials part of a URL, including the @.
func userInfo(text string) string {
	if _, rest, ok := strings.Cut(text, "://"); ok {
		text = rest
	}
	return text[:strings.LastIndexByte(text, '@')+1]
}

// ErrUser reports a user name or password that must be percent-encoded. It replaces the errors of
// url.Parse, which quote parts of the credentials.
var ErrUser = errors.New(
	"has special characters in the user name or password: percent-encode them, as in %7B for {, %40 for @, %2F for /")

// CheckURL validates a URL that must have one of the given schemes. example is a valid URL for
// error messages. Errors never include a password. They also omit a non-numeric port, which may be
// the password of a URL without a host.
func CheckURL(text, example string, schemes ...string) error {
	scheme, rest, _ := strings.Cut(text, "://")
	host := rest[len(userInfo(text)):]
	if end := strings.IndexAny(host, "/?#"); end >= 0 {
		host = host[:end]
	}
	shown := Redact(text)
	invalid := func(reason string) error {
		return fmt.Errorf("invalid URL %q (expected a URL like %s): %s", shown, example, reason)
	}
	server, err := url.Parse("//" + host)
	name, port, _ := strings.Cut(host, ":")
	noPort := !strings.HasPrefix(host, "[") && strings.Trim(port, "0123456789") != "" && !IsBareIPv6(host)
	if noPort {
		shown = scheme + "://" + name + ":…"
	}
	switch {
	case strings.ContainsAny(host, ";|"):
		return fmt.Errorf("invalid URL %q: separate URLs with commas or spaces, not ; or |", shown)
	case IsBareIPv6(host):
		return fmt.Errorf("invalid URL %q: enclose an IPv6 address in brackets, as in %s://[ADDRESS]%s",
			shown, scheme, example[strings.LastIndexByte(example, ':'):])
	case !slices.Contains(schemes, strings.ToLower(scheme)):
		return invalid("scheme must be one of " + strings.Join(schemes, ", "))
	case noPort:
		return invalid("invalid port")
	case err != nil:
		return invalid("invalid host or port")
	case server.Hostname() == "":
		return invalid("missing host")
	case IsBrokenIP(server.Hostname()):
		return invalid(server.Hostname() + " is not a valid IP address")
	case server.Port() == "0":
		return fmt.Errorf("invalid URL %q: cannot connect to port 0", shown)
	}
	if u, err := url.Parse(text); err != nil || userInfo(text) != "" && u.User == nil {
		return fmt.Errorf("%q %w", shown, ErrUser)
	}
	return nil
}

// WithoutUsers removes the credentials from a list of URLs. The resulting URLs remain valid.
func WithoutUsers(text string) string { return strings.ReplaceAll(Redact(text), "…@", "") }

var schemePrefix = regexp.MustCompile(`[A-Za-z][A-Za-z0-9+.-]*://`)

// Redact replaces the credentials of all URLs in text with an ellipsis, even in malformed URLs.
func Redact(text string) string {
	var out strings.Builder
	for text != "" {
		start, end := 0, len(text)
		if at := schemePrefix.FindStringIndex(text); at != nil && at[0] == 0 {
			start = at[1]
		}
		if next := schemePrefix.FindStringIndex(text[start:]); next != nil {
			end = start + next[0]
		}
		out.WriteString(text[:start])
		if at := strings.LastIndexByte(text[start:end], '@'); at >= 0 {
			out.WriteString("…")
			start += at
		}
		out.WriteString(text[start:end])
		text = text[end:]
	}
	return out.String()
}
