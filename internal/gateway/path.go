package gateway

import (
	"net/http"
	"net/url"
	"strings"
)

// Serves reports whether a request is for the API, including non-canonical forms of Base. Such a
// request must never reach an http.ServeMux, whose redirects would alter names in the path.
func Serves(r *http.Request) bool {
	if _, ok := belowBase(rawPath(r.URL)); ok {
		return true
	}
	// A ServeMux may treat %2F as a separator. The gateway responds to such a path with 404.
	_, ok := belowBase(r.URL.Path)
	return ok
}

// splitPath appends the decoded segments of a path below Base. This is the only function that
// extracts names from a path. Each segment is decoded exactly once and never normalized: "." and
// ".." are names, and an empty segment is an empty name. A path outside Base has no segments.
func splitPath(segments []string, u *url.URL) ([]string, error) {
	rest, ok := belowBase(rawPath(u))
	if !ok {
		return nil, nil
	}
	for segment := range strings.SplitSeq(rest, "/") {
		decoded, err := url.PathUnescape(segment)
		if err != nil {
			return nil, badRequest("invalid path: %v", err)
		}
		segments = append(segments, decoded)
	}
	return segments, nil
}

// rawPath returns the path exactly as the client sent it. URL.EscapedPath is not sufficient: if the
// path contains an unescaped byte such as "|", that method re-encodes the decoded path and loses
// every %2F.
func rawPath(u *url.URL) string {
	if u.RawPath != "" {
		return u.RawPath
	}
	return u.EscapedPath()
}

// belowBase strips Base and any following slashes from an encoded path. That prefix cannot contain
// a name, so repeated slashes and dot segments in it are normalized. A base URL therefore works
// with or without a trailing slash.
func belowBase(path string) (rest string, ok bool) {
	if rest, ok := strings.CutPrefix(path, Base+"/"); ok {
		return strings.TrimLeft(rest, "/"), true
	}
	var resolved []string
	for path != "" {
		var segment string
		segment, path, _ = strings.Cut(path, "/")
		if decoded, err := url.PathUnescape(segment); err == nil {
			segment = decoded
		}
		switch segment {
		case "", ".":
		case "..":
			resolved = resolved[:max(0, len(resolved)-1)]
		default:
			resolved = append(resolved, segment)
		}
		if len(resolved) == 2 && "/"+resolved[0]+"/"+resolved[1] == Base {
			return strings.TrimLeft(path, "/"), true
		}
	}
	return "", false
}
