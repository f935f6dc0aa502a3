package gateway

import (
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
)

// untold is how many events of a session may wait for a slow reader. Their numbers show whether some are missing.
const untold = 256

// sessionEvents streams what a session is told, as it is told: each event once as a rule, and numbered. What is missing a renewal shows.
func sessionEvents(c *call) error {
	session, err := strconv.ParseUint(c.segment["session"], 10, 64)
	if err != nil {
		return badRequest("%.100q is not the number of a session", c.segment["session"])
	}
	events := make(chan *coorddv1.Event, untold)
	end, _, err := c.listen(c.g.prefix+subjects.Events(c.ns, session), func(m *nats.Msg) {
		e := new(coorddv1.Event)
		if readMessage(m.Data, e) != nil {
			return
		}
		select {
		case events <- e:
		default:
		}
	})
	if err != nil {
		return err
	}
	defer end()
	quiet := time.NewTicker(pollInterval)
	defer quiet.Stop()
	s := &sse{c: c}
	for {
		if !s.flush() {
			return nil // the caller is gone
		}
		select {
		case <-c.ctx.Done():
			return nil
		case e := <-events:
			s.event(e.GetKind().String(), strconv.FormatUint(e.GetEventSeq(), 10), e)
		case <-quiet.C:
		}
	}
}
