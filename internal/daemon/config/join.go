package config

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/coordd/coordd/internal/base/dns"
)

// SRVResolver resolves DNS SRV names. *net.Resolver implements it.
type SRVResolver interface {
	LookupSRV(ctx context.Context, service, proto, name string) (cname string, records []*net.SRV, err error)
}

// validSRVName matches _service._protocol.domain in lower case.
var validSRVName = regexp.MustCompile(`^(_[a-z0-9-]{1,62}\.){2}([a-z0-9_-]{1,63}\.)*[a-z0-9_-]{1,63}\.?$`)

// isSRVName reports whether an entry of --join is meant as an SRV name rather than as host:port.
func isSRVName(entry string) bool {
	return strings.HasPrefix(entry, "_") && !strings.ContainsAny(entry, ":@")
}

// completeJoin normalizes and validates --join. It resolves nothing, because the records may be
// published after the node has started.
func (c *Config) completeJoin() error {
	for i, entry := range c.Join {
		entry = lowerHost(entry)
		c.Join[i] = entry
		if !isSRVName(entry) {
			if err := CheckAddress(entry, false); err != nil {
				return Errorf("join", "%w", err)
			}
		} else if !validSRVName.MatchString(entry) {
			return Errorf("join",
				"invalid SRV name %q: must be _service._protocol.domain, as in _coordd._tcp.example.com", entry)
		}
		if slices.Contains(c.Join[:i], entry) {
			return Errorf("join", "%s is listed twice", entry)
		}
	}
	if len(c.Join) == 0 || c.Peer(c.Name) != nil {
		return nil
	}
	// To a node that is not listed, --peers only supplies more join addresses.
	c.Join = slices.Clone(c.Join) // other nodes may share the slice
	for _, p := range c.Peers {
		if p.Address == lowerHost(cmp.Or(c.PeerAdvertise, c.PeerListen)) {
			return Errorf("name",
				"%q is not listed in --peers, but its address %s is listed for %q: correct the name or the address",
				c.Name, p.Address, p.Name)
		}
		if !slices.Contains(c.Join, p.Address) {
			c.Join = append(c.Join, p.Address)
		}
	}
	c.Peers = nil
	return nil
}

// onlyJoins reports whether the node never bootstraps a cluster.
func (c *Config) onlyJoins() bool { return len(c.Join) > 0 && c.Peer(c.Name) == nil }

// JoinAddresses returns the entries of --join that are not SRV names.
func (c *Config) JoinAddresses() []string { return slices.DeleteFunc(slices.Clone(c.Join), isSRVName) }

// JoinDiscovery returns a function that resolves the SRV names in --join on every call, or nil if
// there are none. If some names fail, the function also returns the addresses of the others.
func (c *Config) JoinDiscovery() func(context.Context) ([]string, error) {
	names := slices.DeleteFunc(slices.Clone(c.Join), func(entry string) bool { return !isSRVName(entry) })
	if len(names) == 0 {
		return nil
	}
	resolver := c.Resolver
	if resolver == nil {
		resolver = net.DefaultResolver
	}
	return func(ctx context.Context) (addresses []string, failed error) {
		for _, name := range names {
			found, err := resolveSRV(ctx, resolver, name)
			addresses = append(addresses, found...)
			if failed == nil {
				failed = err
			} else if err != nil {
				failed = fmt.Errorf("%w; %w", failed, err)
			}
		}
		return addresses, failed
	}
}

// noRecordsError reports that an SRV name lists no member. Unlike a failed lookup, that result lets
// a node bootstrap.
type noRecordsError struct{ name, text string }

func (e *noRecordsError) Error() string { return "SRV name " + e.name + " " + e.text }

func (e *noRecordsError) Unwrap() error {
	return &net.DNSError{Err: "no such host", Name: e.name, IsNotFound: true}
}

// resolveSRV returns the targets of an SRV name as host:port, in the resolver's order. If some
// records are unusable, resolveSRV returns the other targets along with an error.
func resolveSRV(ctx context.Context, resolver SRVResolver, name string) (addresses []string, err error) {
	records, err := lookupSRV(ctx, resolver, name)
	portless := ""
	for _, r := range records {
		switch host := strings.TrimSuffix(r.Target, "."); {
		case host == "": // the service is not available (RFC 2782)
		case r.Port == 0:
			portless = host
		default:
			addresses = append(addresses, net.JoinHostPort(strings.ToLower(host), strconv.Itoa(int(r.Port))))
		}
	}
	const noTarget = "has no record with a host and a port: publish the peer address of each member"
	switch {
	case err != nil && !dns.NotFound(err):
		return addresses, fmt.Errorf("failed to resolve SRV name %s: %w", name, err)
	case portless != "" && len(addresses) > 0:
		return addresses, fmt.Errorf("SRV name %s has no port for %s: publish the peer address of each member",
			name, portless)
	case portless != "":
		return nil, fmt.Errorf("SRV name %s %s", name, noTarget)
	case len(addresses) > 0:
		return addresses, nil
	case len(records) > 0:
		return nil, &noRecordsError{name, noTarget}
	}
	return nil, &noRecordsError{name, "has no records: check --join, or publish the peer address of each member"}
}

// lookupSRV returns the records of an SRV name. If some records are malformed, lookupSRV returns
// the valid ones along with an error.
func lookupSRV(ctx context.Context, resolver SRVResolver, name string) ([]*net.SRV, error) {
	name = dns.Absolute(name)
	query := func(r SRVResolver) ([]*net.SRV, error) {
		_, records, err := r.LookupSRV(ctx, "", "", name)
		return records, err
	}
	standard, ok := resolver.(*net.Resolver)
	if !ok {
		return query(resolver)
	}
	return dns.Lookup(standard, name, func(r *net.Resolver) ([]*net.SRV, error) { return query(r) })
}
