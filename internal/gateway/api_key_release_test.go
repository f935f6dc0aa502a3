package gateway_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

const releaseHeader = "Idempotency-Release"

// upgradedNode returns a node that has learned that all members support Idempotency-Release.
func upgradedNode(t *testing.T) *nodetest.Node {
	t.Helper()
	r := readyNode(t)
	attempt := 0
	testenv.Eventually(t, "the node to honor "+releaseHeader, func() bool {
		attempt++
		key := fmt.Sprint("probe ", attempt)
		token := acquire(t, r, "/locks/probe", keyHeader, key)
		r.As().Retry("DELETE /locks/probe", "", tokenHeader, token, releaseHeader, key).Want(t, "release the probe", 200, "")
		return r.Do("POST /locks/probe", keyHeader, key).Status == 409
	})
	return r
}

func TestIdempotencyReleaseRejectsLateDuplicates(t *testing.T) {
	t.Parallel()
	r := upgradedNode(t)
	for _, c := range []struct{ post, release string }{
		{"/locks/lock?ttl=1h", "DELETE /locks/lock"},
		{"/locks/semaphore?ttl=1h&limit=2", "DELETE /locks/semaphore"},
		{"/elections/election?ttl=1h", "DELETE /elections/election"},
		{"/jobs/job?ttl=1h&key=k", "DELETE /jobs/job"},
	} {
		key := c.post
		token := acquire(t, r, c.post, keyHeader, key)
		for range 2 {
			r.As().Retry(c.release, "", tokenHeader, token, releaseHeader, key).Want(t, c.release, 200, "")
			r.As().Retry("POST "+c.post, "", keyHeader, key).Want(t, "a duplicate of POST "+c.post, 409, "NOT_HELD")
		}
		waitFree(r, c.release[strings.LastIndex(c.release, "/")+1:])
		r.As().Retry("DELETE "+c.post, "", keyHeader, key).Want(t, "cancel the released POST "+c.post, 200, "")
	}

	acquire(t, r, "/locks/by-key?ttl=1h", keyHeader, "k")
	r.As().Retry("DELETE /locks/by-key?ttl=1h", "", keyHeader, "k", releaseHeader, "k").Want(t, "release by key", 200, "")
	r.As().Retry("POST /locks/by-key?ttl=1h", "", keyHeader, "k").Want(t, "a duplicate after a release by key", 409, "NOT_HELD")
}

func TestIdempotencyReleaseWithJobCompletion(t *testing.T) {
	t.Parallel()
	r := upgradedNode(t)
	const post = "/jobs/job?ttl=1h&key=k"
	token := acquire(t, r, post, keyHeader, "a")
	r.As().Retry("POST /jobs/job/done?key=k", "", tokenHeader, token, releaseHeader, "a").Want(t, "complete the job", 200, "")
	if got := r.As().Retry("POST "+post, "", keyHeader, "a").Want(t, "a duplicate", 200, "").Text("state"); got != "DONE" {
		t.Errorf("a duplicate of the completed job has state %s, want DONE", got)
	}
	// Without the mark, only the key stops the duplicate. The node closes the session
	// after its response.
	r.As().Retry("DELETE /marks/job?key=k", "").Want(t, "delete the mark", 200, "")
	testenv.Eventually(t, "a duplicate to be rejected", func() bool { return r.Do("POST "+post, keyHeader, "a").Status == 409 })
	waitFree(r, "job")
}

func TestIdempotencyReleaseIgnoresOtherKeys(t *testing.T) {
	t.Parallel()
	r := upgradedNode(t)
	grants := map[string]string{}
	for i, header := range []string{"unknown", "key 0", "", strings.Repeat("k", 256)} {
		key := fmt.Sprint("key ", i)
		grant := r.As().Retry("POST /locks/x?ttl=1h", "", keyHeader, key).Want(t, "acquire with "+key, 200, "")
		grants[key] = grant.Text("fence")
		r.As().Retry("DELETE /locks/x", "", tokenHeader, grant.Text("token"), releaseHeader, header).Want(t, "release "+key, 200, "")
	}
	for key, want := range grants {
		if got := r.As().Retry("POST /locks/x?ttl=1h", "", keyHeader, key).Want(t, "retry "+key, 200, "").Text("fence"); got != want {
			t.Errorf("a retry with %s returned fencing token %s, want %s", key, got, want)
		}
	}
}
