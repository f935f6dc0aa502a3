package coorddv1

import "testing"

func TestResponseOriginIsIdentified(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]string{
		`{"stream":"AUDIT","seq":1}`: "AUDIT",
		`{"type":"io.nats.jetstream.api.v1.pub_ack_response","stream":"A","domain":"d","seq":7}`:                     "A",
		`{"error":{"code":503,"err_code":10077,"description":"maximum messages exceeded"},"stream":"AUDIT","seq":0}`: "AUDIT",
		`{"index":"7","lock":{"name":"\"stream\":\"x\",\"seq\":1"}}`:                                                 "",
		`{"index":"7"}`: "", `{"stream":`: "", "": "", "\x08\x07": "",
	} {
		if got := CapturedBy([]byte(body)); got != want {
			t.Errorf("%s: %q, want %q", body, got, want)
		}
	}
}
