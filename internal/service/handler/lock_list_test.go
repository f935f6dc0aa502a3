package handler

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// manyLocks returns a state in which namespace "ns" holds n locks. Higher numbers are older.
func manyLocks(t testing.TB, n int, name func(int) string) machine.Reader {
	t.Helper()
	m, index := machine.NewReplica(), uint64(0)
	apply := func(c machine.Command) machine.Reply {
		data, err := machine.EncodeCommandsAs(machine.CommandVersion, []machine.Command{c})
		if err != nil {
			t.Fatal(err)
		}
		index++
		r := m.Apply(machine.Entry{Index: index, Term: 1, Time: int64(index), Command: true, Data: data})
		if r.Err != nil || r.Replies[0].Code != machine.OK {
			t.Fatalf("%v %+v", r.Err, r.Replies)
		}
		return r.Replies[0]
	}
	apply(machine.Command{Kind: machine.KindInit, Body: &machine.Init{Domain: 7}})
	apply(machine.Command{Kind: machine.KindServing, Body: &machine.Serving{}})
	secret := HashSecret([]byte("secret"))
	for n > 0 {
		id := apply(machine.Command{Kind: machine.KindSessionOpen, Namespace: "ns", Secret: secret, Body: &machine.Open{TTL: int64(time.Hour)}}).Session.ID
		for seq := uint64(1); seq <= 30 && n > 0; seq++ {
			all := &machine.AcquireAll{}
			for ; n > 0 && len(all.Names) < machine.MaxNames; n-- {
				all.Names = append(all.Names, name(n-1))
			}
			apply(machine.Command{Kind: machine.KindLockAcquireAll, Namespace: "ns", Session: id, Secret: secret, Seq: seq, Body: all})
		}
	}
	return m.View()
}

// TestLockSearchContinuesAfterItsLimit searches more names than one request may examine.
func TestLockSearchContinuesAfterItsLimit(t *testing.T) {
	t.Parallel()
	const window = machine.MaxSearchedBytes / 512
	needles := []int{5, 300, 700, window - 1, window, window + 999}
	v := manyLocks(t, window+1000, func(i int) string {
		text := fmt.Sprintf("%06d", i)
		if slices.Contains(needles, i) {
			text += "Needle"
		}
		return text + strings.Repeat("-", 512-len(text))
	})
	op := operation{node: fakeNode{}, verb: verb.LockList, ns: "ns"}
	search := func(order coorddv1.LockListRequest_Order, text string, size uint32) (found string, requests int) {
		r := &coorddv1.LockListRequest{Contains: text, Order: order, PageSize: size}
		for requests == 0 || r.PageToken != "" {
			m, bad := readLocks(op, v, r)
			if requests++; bad != nil || requests > 10 {
				t.Fatalf("request %d: %v", requests, bad)
			}
			for _, l := range m.Locks {
				found += strings.TrimLeft(l.Name[:6], "0") + " "
			}
			r.PageToken = m.NextPageToken
		}
		return found, requests
	}
	for order, want := range map[coorddv1.LockListRequest_Order]string{
		coorddv1.LockListRequest_NAME:    "5 300 700 32767 32768 33767 ",
		coorddv1.LockListRequest_WAITING: "5 300 700 32767 32768 33767 ",
		coorddv1.LockListRequest_AGE:     "32767 700 300 5 33767 32768 ", // sorted within each window
	} {
		if got, _ := search(order, "nEEDLE", 3); got != want {
			t.Errorf("%v: %s, want %s", order, got, want)
		}
		if got, requests := search(order, "absent", 0); got != "" || requests != 2 {
			t.Errorf("%v: found %q in %d requests, want nothing in 2", order, got, requests)
		}
	}
}

func TestLockSearchTokensAreBoundToTheSearch(t *testing.T) {
	t.Parallel()
	v := manyLocks(t, 5, func(i int) string { return fmt.Sprint("ab", i) })
	op := operation{node: fakeNode{}, verb: verb.LockList, ns: "ns"}
	request := func(contains, token string) *coorddv1.LockListRequest {
		return &coorddv1.LockListRequest{Contains: contains, Order: coorddv1.LockListRequest_AGE, PageSize: 2, PageToken: token}
	}
	first, bad := readLocks(op, v, request("a", ""))
	if bad != nil {
		t.Fatal(bad)
	}
	p, _, _ := op.searchPage("\x002 false", "a", 0, "")
	for what, r := range map[string]*coorddv1.LockListRequest{
		"another search": request("b", first.NextPageToken), "no search": request("", first.NextPageToken),
		"a short window": request("a", p.token("\x00")), "a truncated window": request("a", p.token("\x00\x09\x00\x09x")),
		"a long text": request(strings.Repeat("a", machine.MaxSearchBytes+1), ""),
	} {
		if _, bad := readLocks(op, v, r); bad.GetCode() != coorddv1.CodeBadRequest {
			t.Errorf("%s: %v", what, bad)
		}
	}
	variants := []*verb.Spec{verb.LockList, verb.AnyLockList, verb.StaleLockList}
	for _, from := range variants {
		op.verb = from
		first, _ = readLocks(op, v, request("a", ""))
		for _, op.verb = range variants {
			if next, bad := readLocks(op, v, request("a", first.NextPageToken)); bad != nil || next.Locks[0].Name != "ab2" {
				t.Errorf("%s with a token of %s returned %v and error %v, want the page from ab2",
					op.verb.Name, from.Name, next, bad)
			}
		}
	}
}

// BenchmarkLockList measures the console's requests with 100,000 locks.
func BenchmarkLockList(b *testing.B) {
	v := manyLocks(b, 100_000, func(i int) string { return fmt.Sprintf("shop/cart/%06d", i) })
	op := operation{node: fakeNode{}, verb: verb.LockList, ns: "ns"}
	for order := range coorddv1.LockListRequest_AGE + 1 {
		for _, contains := range []string{"", "absent"} {
			b.Run(fmt.Sprintf("order=%v/contains=%s", order, contains), func(b *testing.B) {
				for b.Loop() {
					if _, bad := readLocks(op, v, &coorddv1.LockListRequest{Order: order, Contains: contains}); bad != nil {
						b.Fatal(bad)
					}
				}
			})
		}
	}
}
