package coorddv1

import (
	"bytes"
	"encoding/json"
)

// ReasonForced is the prefix of a LOST event's reason if an operator force-released the lock.
const ReasonForced = "forced"

// OnceMetadata is the lock metadata key that stores the key of the running job.
const OnceMetadata = "once"

// Lock metadata keys that pass a job's cron expression and time zone to the job's record.
const (
	OnceCronMetadata = "once.cron"
	OnceZoneMetadata = "once.zone"
)

// OnceByTimeMetadata is the lock metadata key that a job with by_time sets to "true". Otherwise a
// holder that skips a run which another schedule completed is recorded as failed.
const OnceByTimeMetadata = "once.by_time"

// CapturedBy returns the JetStream stream name if body is a publish acknowledgement, and ""
// otherwise. A stream that captures a subject acknowledges every request on that subject, so the
// client receives the acknowledgement as well as the real response.
func CapturedBy(body []byte) string {
	if !bytes.HasPrefix(body, []byte("{")) || !bytes.Contains(body, []byte(`"stream"`)) {
		return ""
	}
	var ack struct {
		Stream string           `json:"stream"`
		Seq    *json.RawMessage `json:"seq"`
	}
	if json.Unmarshal(body, &ack) != nil || ack.Seq == nil {
		return ""
	}
	return ack.Stream
}
