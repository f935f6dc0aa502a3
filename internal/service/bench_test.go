package service

import (
	"fmt"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/test/testenv"
)

// BenchmarkRequests measures the full request path without Raft: client, NATS, decode, batch,
// apply, respond. 64 clients each acquire and release a separate lock.
func BenchmarkRequests(b *testing.B) {
	for _, format := range []string{"protobuf", "json"} {
		b.Run(format, func(b *testing.B) {
			x := newBench(b, Limits{}, Timing{})
			const clients = 64
			var wg sync.WaitGroup
			each := b.N/clients/2 + 1
			b.ResetTimer()
			for i := range clients {
				wg.Go(func() { x.lockLoop(fmt.Sprint("l", i), each, format == "json") })
			}
			wg.Wait()
			b.ReportMetric(float64(each*clients*2)/b.Elapsed().Seconds(), "requests/s")
		})
	}
}

// BenchmarkStrictIDs measures the same path with one request per ID: all clients allocate single
// numbers from one sequence.
func BenchmarkStrictIDs(b *testing.B) {
	for _, clients := range []int{64, 256} {
		b.Run(fmt.Sprint(clients), func(b *testing.B) {
			x := newBench(b, Limits{}, Timing{})
			sessions := make([]uint64, clients)
			for i := range sessions {
				var opened coorddv1.SessionOpenReply
				x.protobuf("session.open", &coorddv1.SessionOpenRequest{Secret: secret}, &opened)
				sessions[i] = opened.Session
			}
			x.protobuf("id.create.s", &coorddv1.SequenceCreateRequest{Session: sessions[0], Secret: secret, Seq: 1, Order: coorddv1.Order_STRICT}, new(coorddv1.SequenceReply))
			each := b.N/clients + 1
			var wg sync.WaitGroup
			b.ReportAllocs()
			b.ResetTimer()
			for _, id := range sessions {
				wg.Go(func() {
					for i := range uint64(each) {
						x.protobuf("id.alloc.s", &coorddv1.SequenceAllocRequest{Session: id, Secret: secret, Seq: i + 2}, new(coorddv1.SequenceAllocReply))
					}
				})
			}
			wg.Wait()
			b.ReportMetric(float64(each*clients)/b.Elapsed().Seconds(), "ids/s")
		})
	}
}

// protobuf sends a protobuf request.
func (b *bench) protobuf(subject string, m, reply proto.Message) {
	body, err := proto.Marshal(m)
	if err != nil {
		b.T.Error(err)
	}
	msg, err := b.Conn.Request(base+subject, body, testenv.Timeout)
	if err != nil {
		b.T.Error(err)
		return
	}
	if e := msg.Header.Get(coorddv1.ErrorHeader); e != "" {
		b.T.Errorf("%s: %s", subject, e)
	} else if err := proto.Unmarshal(msg.Data, reply); err != nil {
		b.T.Error(err)
	}
}

func (b *bench) lockLoop(name string, n int, asJSON bool) {
	request := func(subject string, m, reply proto.Message) {
		body, err := document.Encode(m, asJSON)
		if err != nil {
			b.T.Error(err)
		}
		var msg *nats.Msg
		if msg, err = b.Conn.Request(base+subject, body, testenv.Timeout); err != nil {
			b.T.Error(err)
			return
		}
		if bad := document.Decode(msg.Data, reply); bad != nil {
			b.T.Errorf("%s: %v: %s", subject, bad, msg.Data)
		}
	}
	var opened coorddv1.SessionOpenReply
	request("session.open", &coorddv1.SessionOpenRequest{Secret: secret}, &opened)
	for seq := uint64(1); n > 0; n-- {
		var got coorddv1.LockAcquireReply
		request("lock.acquire."+name, &coorddv1.LockAcquireRequest{Session: opened.Session, Secret: secret, Seq: seq}, &got)
		request("lock.release."+name, &coorddv1.LockReleaseRequest{Session: opened.Session, Secret: secret, Seq: seq + 1, Fence: got.Fence}, new(coorddv1.LockReleaseReply))
		seq += 2
	}
}
