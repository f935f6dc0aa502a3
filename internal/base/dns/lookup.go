package dns

import (
	"errors"
	"net"
	"slices"
	"strings"
)

// qualifiedDots is the number of dots from which a name does not depend on the search domains. The
// value is the ndots option of Kubernetes, the highest in common use.
const qualifiedDots = 5

// NotFound reports whether err shows that a name has no records. If err combines several errors,
// each of them must show that.
func NotFound(err error) bool {
	switch e := err.(type) {
	case *net.DNSError:
		return e.IsNotFound
	case interface{ Unwrap() error }:
		return NotFound(e.Unwrap())
	case interface{ Unwrap() []error }:
		return !slices.ContainsFunc(e.Unwrap(), func(err error) bool { return !NotFound(err) })
	}
	return false
}

// Failed reports whether err comes from a lookup without a result, as after SERVFAIL or a timeout.
func Failed(err error) bool {
	var lookup *net.DNSError
	return errors.As(err, &lookup) && !lookup.IsNotFound
}

// Lookup calls query with r, and confirms a negative result. By default, a resolver reports "no
// such host" even if the search domain that holds the name has failed. Strict errors reveal that
// failure, but would also let one failing search domain hide the records in the others.
func Lookup[T any](r *net.Resolver, name string, query func(*net.Resolver) (T, error)) (T, error) {
	records, err := query(r)
	if !NotFound(err) || strings.HasSuffix(name, ".") || strings.Count(name, ".") >= qualifiedDots {
		return records, err
	}
	return query(&net.Resolver{PreferGo: r.PreferGo, Dial: r.Dial, StrictErrors: true})
}
