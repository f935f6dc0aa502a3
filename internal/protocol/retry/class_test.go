package retry

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

func TestClassesMatchPolicyOfAllClients(t *testing.T) {
	t.Parallel()
	data, err := os.ReadFile("../../../clients/testdata/errors.json")
	if err != nil {
		t.Fatal(err)
	}
	var policy struct {
		Classes []struct {
			Class        Class
			Code, Reason string
			Retryable    bool
		}
		Throttled struct {
			LeastPauses [3]float64 `json:"least_pauses"`
		}
		LoginSeconds float64 `json:"login_retry_seconds"`
	}
	if err := json.Unmarshal(data, &policy); err != nil || len(policy.Classes) == 0 {
		t.Fatalf("decoding the policy returned %d classes and %v, want classes", len(policy.Classes), err)
	}
	for _, c := range policy.Classes {
		if c.Class == Login { // NATS rejects the connection, not a request
			continue
		}
		e := &coorddv1.Error{Code: c.Code, Retryable: c.Retryable, Details: &coorddv1.ErrorDetails{Reason: &c.Reason}}
		if got := ClassOfResponse(e); got != c.Class {
			t.Errorf("ClassOfResponse(%v) returned %s, want %s", e, string(got), string(c.Class))
		}
	}
	for i, want := range policy.Throttled.LeastPauses {
		if got := Pause(i+1, nil); got.Seconds() != want {
			t.Errorf("Pause(%d) returned %v, want %v s", i+1, got, want)
		}
	}
	if policy.LoginSeconds != LoginPeriod.Seconds() {
		t.Errorf("the policy retries a login for %v s, want %v", policy.LoginSeconds, LoginPeriod)
	}
}

func TestCausesReportsEachCauseOnce(t *testing.T) {
	t.Parallel()
	var causes Causes
	for i, step := range []struct {
		err  error
		want bool
	}{
		{Outage, true}, {Lost, false}, {errors.Join(Outage, Login), true}, {Login, false},
		{fmt.Errorf("lock: %w", Quota), true}, {Busy, true}, {Throttled, true}, {Outage, false},
	} {
		if got := causes.IsNew(step.err); got != step.want {
			t.Errorf("step %d: IsNew(%v) returned %v, want %v", i, step.err, got, step.want)
		}
	}
	causes.Reset()
	if !causes.IsNew(Outage) {
		t.Error("IsNew returned false after Reset, want true")
	}
}
