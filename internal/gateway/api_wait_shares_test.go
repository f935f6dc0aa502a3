package gateway_test

import (
	"net/http/httptest"
	"testing"

	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// The gateway does not know the permissions here, as with an external NATS server.
func TestWaitOfAnotherNamespaceDisplacesNewestWait(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	g := gateway.New(gateway.Config{Connect: r.ConnectAs, MaxLong: 2, Timeout: nodetest.RequestTimeout})
	defer g.Close()
	post := func(path, key string) <-chan int {
		status := make(chan int, 1)
		request := httptest.NewRequestWithContext(t.Context(), "POST", gateway.Base+path, nil)
		if key != "" {
			request.Header.Set(keyHeader, key)
		}
		go func() {
			w := httptest.NewRecorder()
			g.ServeHTTP(w, request)
			status <- w.Code
		}()
		return status
	}
	expect := func(what string, status <-chan int, want int) {
		t.Helper()
		if got := <-status; got != want {
			t.Fatalf("%s returned %d, want %d", what, got, want)
		}
	}
	const wait, key = "/locks/hot?wait=1h&ttl=1h", "0123456789abcdef0123456789abcdef"
	own, foreign := acquire(t, r, "/locks/hot?ttl=1h"), acquire(t, r, "/locks/hot?ttl=1h&namespace=b")
	waits := []<-chan int{post(wait, key+"0"), post(wait, key+"1"), post(wait, key+"2")}
	first := func(keys ...int) (key, status int) {
		var open [3]<-chan int
		for _, i := range keys {
			open[i] = waits[i]
		}
		select {
		case status = <-open[0]:
			return 0, status
		case status = <-open[1]:
			return 1, status
		case status = <-open[2]:
			return 2, status
		}
	}
	// A slow leader leaves the outcome of a request with a key unknown.
	retryable := func(status int) bool { return status == 429 || status == 504 }
	rejected, status := first(0, 1, 2)
	if !retryable(status) {
		t.Fatalf("the wait beyond the limit returned %d, want 429", status)
	}
	expect("a free lock in the full namespace", post("/locks/free?wait=1h", ""), 200)

	other := post(wait+"&namespace=b", "")
	displaced, status := first((rejected+1)%3, (rejected+2)%3)
	if !retryable(status) {
		t.Fatalf("the displaced wait returned %d, want 429", status)
	}
	r.Do("DELETE /locks/hot?namespace=b", tokenHeader, foreign).Want(t, "release", 200, "")
	expect("the wait of the other namespace", other, 200)

	waitQueued(r, "hot", 1)
	r.Do("DELETE /locks/hot", tokenHeader, own).Want(t, "release", 200, "")
	expect("the remaining wait", waits[3-rejected-displaced], 200)
	retry := post(wait, key+string(rune('0'+displaced)))
	waitQueued(r, "hot", 1)
	r.Do("POST /locks/hot/force-release?now=true&reason=test&fence="+holderFence(r, "hot")).Want(t, "the forced release", 200, "")
	expect("the retry of the displaced wait", retry, 200)
}

func holderFence(r *nodetest.Node, name string) string {
	lock := r.Do("GET /locks/" + name).Fields["lock"].(map[string]any)
	return lock["holders"].([]any)[0].(map[string]any)["fence"].(string)
}
