package service

import (
	"maps"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
)

const (
	// largeBodyBytes is the size above which decoding a body takes about a millisecond.
	largeBodyBytes = 16 << 10
	// backoffFactor is the ratio of a backoff to the time that a useless decoding took.
	backoffFactor = 9
)

// decodeBackoff limits the time spent on decoding large requests that are then rejected. After such
// a request, the namespace's next large ones are rejected undecoded for a while. It is owned by the
// goroutine of one verb, and the zero value is ready to use.
type decodeBackoff struct {
	until map[backoffKey]time.Time
}

// backoffKey keeps a namespace's other batches from delaying those with renewals or releases.
type backoffKey struct {
	namespace string
	upkeep    bool
}

func (s *Service) backoffKeyOf(v *verb.Spec, msg *nats.Msg) backoffKey {
	return backoffKey{s.namespaceOf(msg), handler.MayHaveUpkeep(v, msg.Data)}
}

func (b *decodeBackoff) begin(key backoffKey, decodedSince time.Time) {
	now := time.Now()
	maps.DeleteFunc(b.until, func(_ backoffKey, until time.Time) bool { return now.After(until) })
	if b.until == nil {
		b.until = make(map[backoffKey]time.Time)
	}
	b.until[key] = now.Add(min(backoffFactor*now.Sub(decodedSince), time.Second))
}

func (b *decodeBackoff) active(key backoffKey) bool { return time.Now().Before(b.until[key]) }
