package gateway

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// CheckOrigin reports whether origin has the form that browsers send: scheme://host[:port].
func CheckOrigin(origin string) bool {
	u, err := url.Parse(origin)
	return err == nil && (u.Scheme == "https" || u.Scheme == "http") && u.Host != "" && u.User == nil &&
		origin == u.Scheme+"://"+strings.ToLower(u.Host)
}

// canonicalOrigin returns an origin as browsers send it: in lower case and without the scheme's
// default port.
func canonicalOrigin(origin string) string {
	origin = strings.ToLower(origin)
	if strings.HasPrefix(origin, "https://") {
		return strings.TrimSuffix(origin, ":443")
	}
	return strings.TrimSuffix(origin, ":80")
}

// fromOwnPage reports whether a request with an Origin header is same-origin. A proxy may rewrite
// Host, but no script can set Sec-Fetch-Site. Browsers send that header only over HTTPS and to
// loopback addresses.
func fromOwnPage(r *http.Request, origin string) bool {
	return r.Header.Get("Sec-Fetch-Site") == "same-origin" ||
		origin == canonicalOrigin("http://"+r.Host) || origin == canonicalOrigin("https://"+r.Host)
}

// checkOrigin rejects cross-origin requests: a page on the internet must not acquire or read locks
// through a visitor's browser. done is true if the request was a CORS preflight, which checkOrigin
// handles itself.
func (c *call) checkOrigin() (done bool, err error) {
	origin := c.r.Header.Get("Origin")
	if origin == "" {
		if c.r.Header.Get("Sec-Fetch-Site") == "cross-site" && c.r.Header.Get("Sec-Fetch-Mode") != "navigate" {
			return false, reject(coorddv1.CodeDenied, "cross-site requests are not allowed")
		}
		return false, nil
	}
	canonical := canonicalOrigin(origin)
	if fromOwnPage(c.r, canonical) {
		return false, nil
	}
	listed := slices.ContainsFunc(c.g.cfg.Origins, func(o string) bool { return canonicalOrigin(o) == canonical })
	if !listed {
		return false, errOrigin(canonical)
	}
	h := c.w.Header()
	h.Set("Access-Control-Allow-Origin", origin)
	h.Add("Vary", "Origin")
	h.Set("Access-Control-Expose-Headers", "Retry-After, "+clusterHeader)
	if c.r.Method != http.MethodOptions || c.r.Header.Get("Access-Control-Request-Method") == "" {
		return false, nil
	}
	h.Set("Access-Control-Allow-Methods", "GET, POST, PUT, DELETE")
	h.Set("Access-Control-Allow-Headers",
		"Authorization, Content-Type, "+tokenHeader+", "+keyHeader+", "+releaseHeader+", Last-Event-ID, "+clusterHeader+
			", "+throttledHeader+", "+pollHeader)
	h.Set("Access-Control-Max-Age", "600")
	c.w.WriteHeader(http.StatusNoContent)
	return true, nil
}

// errOrigin returns the error for a rejected origin. It suggests --http-origins if the origin is a
// valid value for that flag.
func errOrigin(origin string) error {
	if len(origin) > 300 || !CheckOrigin(origin) {
		return rejectOrigin("origin %.200q is not allowed", origin)
	}
	return rejectOrigin("origin %q is not allowed; to allow it, start the nodes with --http-origins %s", origin, origin)
}

func rejectOrigin(format string, args ...any) *rejection {
	r := reject(coorddv1.CodeDenied, format, args...)
	verb.WithReason(r.reason, verb.ReasonOriginNotAllowed)
	return r
}
