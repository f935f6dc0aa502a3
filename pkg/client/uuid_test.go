package client

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
	"github.com/coordd/coordd/pkg/idgen"
)

func allocOf(t testing.TB, m Message) *coorddv1.SequenceAllocRequest {
	t.Helper()
	var req coorddv1.SequenceAllocRequest
	check(t, proto.Unmarshal(m.Body, &req))
	return &req
}

// Each range is requested for one purpose and never used for another.
func TestUUIDPurposesUseSeparateRanges(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		q, err := c.Sequence(t.Context(), uuidSequence, MaxRange(100))
		check(t, err)
		seen := map[int64]bool{}
		for range 300 {
			n, err := q.Next(t.Context())
			check(t, err)
			u, err := c.NewUUID(t.Context())
			check(t, err)
			info, err := idgen.DecodeV8(u)
			check(t, err)
			if seen[n] || seen[int64(info.Seq)] || n == int64(info.Seq) {
				t.Fatalf("%d or %d was used before", n, info.Seq)
			}
			seen[n], seen[int64(info.Seq)] = true, true
			if _, err := c.NewUUIDv7(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := q.Reserve(t.Context(), 5); err != nil {
			t.Fatal(err)
		}
		count := map[coorddv1.Purpose]int{}
		for _, m := range r.each(t, "id.alloc") {
			p := allocOf(t, m).GetPurpose()
			if count[p]++; (m.Name == v7Sequence) != (p == coorddv1.Purpose_UUID7) {
				t.Errorf("a range of %s for %v", m.Name, p)
			}
		}
		if len(count) != 3 || count[coorddv1.Purpose_NUMBER] < 4 || count[coorddv1.Purpose_UUID] < 3 || count[coorddv1.Purpose_UUID7] < 2 {
			t.Errorf("requests for %v", count)
		}
	})
}

func TestUUIDsOfAStrictOrAChangedSequence(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		if _, err := c.Sequence(t.Context(), uuidSequence, Strict()); err != nil {
			t.Fatal(err)
		}
		for i := range uint64(3) {
			u, err := c.NewUUID(t.Context())
			check(t, err)
			if info, err := idgen.DecodeV8(u); err != nil || info.Seq != i+1 {
				t.Errorf("UUID %d is %+v, %v", i, info, err)
			}
		}
		for _, m := range r.each(t, "id.alloc") {
			if req := allocOf(t, m); req.GetCount() != 1 || req.GetPurpose() != coorddv1.Purpose_UUID {
				t.Errorf("unexpected request %v", req)
			}
		}
	})
}

// NewUUID keeps working after its sequence is deleted.
func TestUUIDsOfADeletedSequence(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		seen := map[idgen.UUID]bool{}
		// Each recreated sequence has a new ID.
		for sequence, deleted := uint32(0), 0; deleted < 3; {
			u, err := c.NewUUID(t.Context())
			if err != nil || seen[u] {
				t.Fatalf("%v, %v", u, err)
			}
			seen[u] = true
			info, err := idgen.DecodeV8(u)
			check(t, err)
			if info.SequenceID == sequence {
				continue
			}
			sequence = info.SequenceID
			check(t, c.sequences.execute(t.Context(), uuidSequence, verb.IDDelete, &coorddv1.SequenceRequest{}, &coorddv1.SequenceReply{}))
			deleted++
		}
	})
}

func TestUUIDsOfVersion7(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		a, b := r.connect(t), r.connect(t)
		key := make([]byte, 16)
		sealer, err := idgen.NewSealer(key)
		check(t, err)
		began := time.Now().UnixMilli()
		var mu sync.Mutex
		domains := map[uint16]bool{}
		numbers, sealed := map[uint64]bool{}, map[idgen.UUID]bool{}
		var wg sync.WaitGroup
		for i := range 4 {
			c := []*Client{a, b}[i%2]
			wg.Go(func() {
				var last idgen.UUID
				for range 2000 {
					u, err := c.NewUUIDv7(t.Context())
					if err != nil {
						t.Error(err)
						return
					}
					info, err := idgen.DecodeV7(u)
					if err != nil || info.Millis < began || info.Millis > time.Now().UnixMilli() {
						t.Errorf("%v: %+v, %v", u, info, err)
					}
					if slices.Compare(u[:], last[:]) <= 0 {
						t.Errorf("got %v after %v", u, last)
					}
					last = u
					mu.Lock()
					if numbers[info.Number] {
						t.Errorf("duplicate number %d", info.Number)
					}
					numbers[info.Number], domains[info.Domain] = true, true
					mu.Unlock()
				}
				s, err := c.NewSealedUUIDv7(t.Context(), sealer)
				if err != nil {
					t.Error(err)
					return
				}
				u, err := sealer.Open(s)
				if err != nil {
					t.Error(err)
					return
				}
				mu.Lock()
				defer mu.Unlock()
				if info, err := idgen.DecodeV7(u); err != nil || !domains[info.Domain] || numbers[info.Number] || sealed[u] {
					t.Errorf("unsealed: %+v, %v", info, err)
				}
				sealed[u] = true
			})
		}
		wg.Wait()
		if len(domains) != 1 || domains[0] {
			t.Errorf("domains %v", domains)
		}
		if _, err := a.NewSealedUUIDv7(t.Context(), nil); !errors.Is(err, ErrBadRequest) {
			t.Errorf("without a sealer: %v", err)
		}
	})
}

// An older service ignores the range's purpose, and would allocate from a user's sequence named
// uuid7.
func TestUUIDsOfVersion7FromOlderService(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		for _, odd := range []*coorddv1.SequenceAllocReply{
			{Lo: 1, Count: 64, Step: 1, SequenceId: 9, Domain: 7},
			{Lo: 1, Count: 64, Step: 2, Domain: 7},
			{Lo: 0, Count: 64, Step: 1, Domain: 7},
			{Lo: 1 << 58, Count: 1, Step: 1, Domain: 7},
			{Lo: 1<<58 - 1, Count: 2, Step: 1, Domain: 7},
			{Lo: -5, Count: 64, Step: 1, Domain: 7},
		} {
			r.Script(func(m Message) Fate {
				if m.Verb == "id.alloc" {
					return Fate{Answer: odd}
				}
				return Fate{}
			})
			if u, err := c.NewUUIDv7(t.Context()); codeOf(err) != coorddv1.CodeSeqNotFound {
				t.Errorf("%v from %v, %v", u, odd, err)
			}
		}
		r.Script(func(m Message) Fate {
			if m.Verb == "id.alloc" {
				return Fate{Answer: &coorddv1.SequenceAllocReply{Lo: 1<<58 - 1, Count: 1, Step: 1, Domain: 7}}
			}
			return Fate{}
		})
		if u, err := c.NewUUIDv7(t.Context()); err != nil {
			t.Errorf("%v, %v: the last one", u, err)
		}
	})
}

func TestUUIDsOfVersion7BeforeEpoch(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		old := r.connect(t, clock.Option(struct {
			clock.Clock
			unixMilli
		}{clock.System(), func() int64 { return -1 }}).(Option))
		if u, err := old.NewUUIDv7(t.Context()); codeOf(err) != coorddv1.CodeTimeOverflow {
			t.Errorf("%v, %v with a clock before 1970", u, err)
		}
	})
}

type unixMilli func() int64

func (f unixMilli) UnixMilli() int64 { return f() }
