package gateway

import (
	"bytes"
	"encoding/json"
	"math"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/gateway/hold"
)

// The OpenAPI description is derived from the response examples, so both encodings must agree.
func TestLockResponsesMatchGeneralEncoder(t *testing.T) {
	t.Parallel()
	names := []string{"", "orders", "größe\u2028", strings.Repeat("n", 300)}
	for b := range 256 {
		names = append(names, string([]byte{'a', byte(b)}))
	}
	r := &hold.Result{Fence: math.MaxUint64, ExpiresIn: 61005 * time.Millisecond,
		Token: hold.Token{Session: 7, Secret: newSecret(), Cluster: strings.Repeat("ab", clusterBytes)}}
	for _, name := range names {
		c := &call{ns: defaultNamespace, segment: pathParams{pattern: []string{"{name}"}, path: [maxSegments]string{name}}}
		check := func(got []byte, v any) {
			if want, _ := json.Marshal(v); string(got) != string(want) {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		check(c.encodeHeld(coorddv1.Mode_SHARED, r),
			held{Name: name, Mode: "SHARED", Fence: fenceOf(r), Token: c.tokenText(r.Token), ExpiresIn: "61.005s"})
		w := httptest.NewRecorder()
		c.w = w
		c.respondState(200, "RELEASED")
		check(bytes.TrimSpace(w.Body.Bytes()), object{"name": name, "state": coorddv1.LockReleaseReply_RELEASED.String()})
	}
}
