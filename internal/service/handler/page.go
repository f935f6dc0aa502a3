package handler

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	defaultPage = 100
	maxPage     = 1000
)

// page is a validated request for one page of a listing.
type page struct {
	prefix, after string
	listing       string // see operation.listing
	size          int
	bytesLeft     int // bytes remaining in the response
}

// page validates the paging fields of a list request. A token is valid only for the listing that
// issued it.
func (op *operation) page(prefix string, size uint32, token string) (p page, bad *coorddv1.Error) {
	p = page{
		prefix:    prefix,
		listing:   op.listing(prefix),
		size:      int(min(size, maxPage)),
		bytesLeft: op.node.MaxResponseBytes() - 1024,
	}
	if p.size == 0 {
		p.size = defaultPage
	}
	if token != "" {
		raw, err := base64.RawURLEncoding.Strict().DecodeString(token)
		after, sameListing := strings.CutPrefix(string(raw), p.listing)
		for _, variant := range variantsOf(op.verb) {
			if !sameListing && variant != nil {
				after, sameListing = strings.CutPrefix(string(raw), op.listingOf(variant, prefix))
			}
		}
		if err != nil || !sameListing || after == "" {
			return p, invalidToken()
		}
		p.after = after
	}
	return p, nil
}

// searchPage is like page, for a listing that is also filtered by a substring. The search is nil if
// contains is empty.
func (op *operation) searchPage(
	prefix, contains string, size uint32, token string,
) (page, *machine.Search, *coorddv1.Error) {
	if len(contains) > machine.MaxSearchBytes {
		return page{}, nil, BadRequest("contains is %d bytes long; the limit is %d",
			len(contains), machine.MaxSearchBytes)
	}
	selected := prefix
	if contains != "" {
		selected += "\x00contains " + strconv.Quote(contains)
	}
	p, bad := op.page(selected, size, token)
	p.prefix = prefix
	return p, machine.NewSearch(contains), bad
}

func invalidToken() *coorddv1.Error {
	return BadRequest("invalid page_token: a token is valid only with the verb, namespace, " +
		"prefix and order that returned it")
}

// listing returns the leading part of a page token, which identifies the verb, namespace and
// prefix. Tokens are not protected against forgery, because a caller with list permission may start
// anywhere.
func (op *operation) listing(prefix string) string { return op.listingOf(op.verb, prefix) }

func (op *operation) listingOf(v *verb.Spec, prefix string) string {
	sum := sha256.Sum256([]byte(v.Name + "\x00" + op.ns + "\x00" + prefix))
	return string(sum[:6])
}

// variantsOf returns a read at the leader, at any node and from stale state; those that do not exist
// are nil. They accept each other's tokens, so that a caller can continue a listing elsewhere.
func variantsOf(v *verb.Spec) [3]*verb.Spec {
	base := cmp.Or(v.Base, v)
	return [3]*verb.Spec{base, base.AtAnyNode(), verb.Lookup("stale." + base.Name)}
}

// token returns the page token that resumes the listing after last.
func (p *page) token(last string) string {
	return base64.RawURLEncoding.EncodeToString([]byte(p.listing + last))
}

// fits reports whether m fits in the response. The first message always fits.
func (p *page) fits(m proto.Message, first bool) bool {
	// In JSON, with field names, these messages are up to seven times larger than in protobuf.
	p.bytesLeft -= 7*proto.Size(m) + 256
	return first || p.bytesLeft >= 0
}

// paginate converts one page of found and returns the token for the next page, which identifies the
// last item returned.
func paginate[T any, M proto.Message](
	p *page, found []T, show func(*T) M, name func(*T) string,
) (shown []M, token string) {
	for i := range found {
		m := show(&found[i])
		if len(shown) == p.size || !p.fits(m, len(shown) == 0) {
			return shown, p.token(name(&found[i-1]))
		}
		shown = append(shown, m)
	}
	return shown, ""
}
