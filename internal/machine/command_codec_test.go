package machine

import (
	"bytes"
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/test/testenv/allocs"
)

// emptyCommands returns a command of each kind, decoded from zero bytes.
func emptyCommands() (cs []Command) {
	for kind := range 256 {
		c := Command{Kind: Kind(kind)}
		f := fields{reads: true, r: reader{data: make([]byte, 64), version: CommandVersion}}
		if c.fields(&f, 0); f.r.err == nil {
			cs = append(cs, c)
		}
	}
	return cs
}

// written clears the fields that the command's kind does not encode.
func (c *Command) written() {
	if a := As[*AcquireAll](c.Body); a != nil {
		a.Acquire = Acquire{Wait: a.Wait, Delay: a.Delay, MaxHold: a.MaxHold, Metadata: a.Metadata, Holding: a.Holding}
	}
	if a := As[*Take](c.Body); a != nil {
		a.Reentrant, a.Holding = false, nil
	}
	if c.Kind == KindWorkerExtend {
		c.Body.(*WorkerLease).UnusedFrom = 0
	}
	if a := As[*SeqAlloc](c.Body); a != nil {
		a.Purpose %= ForUUID7s + 1
	}
}

// anyCommand generates a command of any kind with arbitrary values.
func anyCommand(t *rapid.T) Command {
	c := rapid.SampledFrom(emptyCommands()).Draw(t, "kind")
	drawInto(t, reflect.ValueOf(&c).Elem())
	if c.Kind == KindSessionClose && rapid.Bool().Draw(t, "optional body") {
		c.Body = &Close{ForgetNonce: rapid.SliceOfN(rapid.Byte(), 1, 20).Draw(t, "nonce")}
	}
	c.written()
	return c
}

// drawInto generates every field of a command except its kind, and keeps the type of its body.
func drawInto(t *rapid.T, v reflect.Value) {
	switch p := v.Addr().Interface().(type) {
	case *Kind:
	case *Body:
		if *p != nil {
			drawInto(t, reflect.ValueOf(*p).Elem())
		}
	case *Amounts:
		*p = rapid.Make[Amounts]().Draw(t, "amounts")
	case *SecretHash:
		*p = rapid.Make[SecretHash]().Draw(t, "secret")
	case *map[string]string:
		*p = rapid.MapOf(rapid.String(), rapid.String()).Draw(t, "map")
	default:
		switch v.Kind() {
		case reflect.Struct:
			for i := range v.NumField() {
				drawInto(t, v.Field(i))
			}
		case reflect.Slice:
			n := rapid.IntRange(0, 20).Draw(t, "length")
			v.Set(reflect.MakeSlice(v.Type(), n, n))
			for i := range n {
				drawInto(t, v.Index(i))
			}
		case reflect.String:
			v.SetString(rapid.String().Draw(t, "string"))
		case reflect.Bool:
			v.SetBool(rapid.Bool().Draw(t, "bool"))
		case reflect.Int64:
			v.SetInt(rapid.Int64().Draw(t, "int"))
		case reflect.Int:
			v.SetInt(int64(rapid.Int32().Draw(t, "int")))
		default:
			v.SetUint(rapid.Uint64Max(math.MaxUint64>>(64-v.Type().Bits())).Draw(t, "uint"))
		}
	}
}

func TestCommandsRoundTrip(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 5).Draw(t, "n")
		cs := make([]Command, n)
		for i := range cs {
			cs[i] = anyCommand(t)
		}
		data, err := EncodeCommands(cs)
		if err != nil {
			t.Fatal(err)
		}
		_, got, hashes, err := decodeCommands(data, nil, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(cs, got, cmpopts.EquateEmpty()); diff != "" {
			t.Fatal(diff)
		}
		// The hash does not depend on the envelope.
		for i := range cs {
			cs[i].Session, cs[i].Generation, cs[i].Seq, cs[i].Ack, cs[i].NotAfter, cs[i].EventsSeen, cs[i].Secret = 1, 2, 3, 4, 5, 6, secretOf("q")
		}
		// Nor does it depend on the version, because a client may retry during an upgrade.
		if data, err = EncodeCommandsAs(CommandVersion, cs); err != nil {
			t.Fatal(err)
		}
		_, _, others, _ := decodeCommands(data, nil, nil, nil)
		if diff := cmp.Diff(hashes, others); diff != "" {
			t.Fatal(diff)
		}
	})
}

func TestCommandHashesAreDistinct(t *testing.T) {
	t.Parallel()
	cs := []Command{want{count: 1}.of("x"), want{limit: 1}.of("x"), want{mode: Shared}.of("x"), want{reentrant: true}.of("x"), want{holding: []uint64{1}}.of("x"),
		want{value: "v"}.of("x"), want{delay: 1}.of("x"), want{maxHold: 1}.of("x"), allCommand(0, "x"), barrierCommand("x", 1, 0), latchSetCommand("x", 1),
		countDownCommand("x", 1), latchWaitCommand("x", 1), handOverCommand("x", 1, 2), proclaimCommand("x", 1, "v"), acquireCommand("x", 0), acquireCommand("x", 1), acquireCommand("y", 0), releaseCommand("x", 1), cancelCommand("x", 1),
		{Kind: KindLockAcquire, Namespace: "n", Name: "x", Body: &Acquire{Mode: Exclusive}},
		{Kind: KindLockAcquire, Name: "x", Body: &Acquire{Mode: Exclusive, Metadata: map[string]string{"a": "b"}}},
		{Kind: KindSeqDelete, Name: "x"}, {Kind: KindSessionClose, Name: "x"}, createCommand("x", SeqCreate{}), createCommand("x", SeqCreate{Dense: true}),
		allocCommand("x", 1, 0), allocFor(ForUUIDs, "x", 1), allocFor(ForUUID7s, "x", 1), {Kind: KindSeqAlloc, Name: "x", Body: &SeqAlloc{Count: 1, Make: true}},
		reserveCommand("x"), confirmCommand("x", NumberReply{Number: 1, Fence: 1}, false), confirmCommand("x", NumberReply{Number: 1, Fence: 1}, true),
		confirmCommand("x", NumberReply{Number: 1, Fence: 2}, false), confirmCommand("x", NumberReply{Number: 2, Fence: 1}, false),
		{Kind: KindWorkerAcquire, Name: "x", Body: &WorkerAcquire{Workers: 1}}, {Kind: KindWorkerAcquire, Name: "x", Body: &WorkerAcquire{Window: 1}},
		{Kind: KindWorkerExtend, Name: "x", Body: &WorkerLease{Lease: 1}}, {Kind: KindWorkerRelease, Name: "x", Body: &WorkerLease{Lease: 1}},
		{Kind: KindWorkerExtend, Name: "x", Body: &WorkerLease{Worker: 1}}, takeCommand("x", 1, ""), takeCommand("y", 1, ""), takeCommand("x", 2, ""), takeCommand("x", 1, "n")}
	data, err := EncodeCommands(cs)
	if err != nil {
		t.Fatal(err)
	}
	_, _, hashes, _ := decodeCommands(data, nil, nil, nil)
	seen := map[uint64]int{}
	for i, h := range hashes {
		if j, dup := seen[h]; dup {
			t.Errorf("commands %d and %d have one hash", i, j)
		}
		seen[h] = i
	}
}

func TestCommandEncodeRejectsWrongBodies(t *testing.T) {
	t.Parallel()
	for name, cs := range map[string][]Command{
		"nothing":      nil,
		"no body":      {{Kind: KindLockAcquire}},
		"another body": {{Kind: KindLockAcquire, Body: &Release{}}},
		"nil pointer":  {{Kind: KindLockAcquire, Body: (*Acquire)(nil)}},
		"needless":     {{Kind: KindTick, Body: &Release{}}},
		"unknown kind": {{Kind: 99}},
	} {
		if _, err := EncodeCommands(cs); !errors.Is(err, ErrEncode) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCommandDecodeRejectsNonCanonicalEncoding(t *testing.T) {
	t.Parallel()
	good, err := EncodeCommands([]Command{{Kind: KindSessionOpen, Namespace: "n", Body: &Open{TTL: 5, Metadata: map[string]string{"a": "1", "b": "2"}}}})
	if err != nil {
		t.Fatal(err)
	}
	for i := range good {
		if _, err := DecodeCommands(good[:i]); err == nil {
			t.Errorf("cut at %d is accepted", i)
		}
	}
	swapped := bytes.Replace(good, []byte("\x01a\x011\x01b\x012"), []byte("\x01b\x012\x01a\x011"), 1)
	twice := bytes.Replace(good, []byte("\x01a\x011\x01b\x012"), []byte("\x01a\x011\x01a\x012"), 1)
	for name, data := range map[string][]byte{
		"trailing byte":    append(append([]byte{}, good...), 0),
		"no commands":      {CommandVersion, 0},
		"version 0":        {0, 1, byte(KindTick), 0, 0, 0},
		"too many":         {CommandVersion, 200, 1, 2, 0, 0, 0},
		"long varint":      {CommandVersion, 0x81, 0, 2, 0, 0, 0},
		"unknown flags":    {CommandVersion, 1, byte(KindTick), 4, 0, 0},
		"empty envelope":   {CommandVersion, 1, byte(KindTick), flagEnvelope, 0, 0, 0, 0, 0, 0, 0, 0},
		"empty secret":     append(append([]byte{CommandVersion, 1, byte(KindTick), flagSecret}, make([]byte, 16)...), 0, 0),
		"truth value 2":    {CommandVersion, 1, byte(KindLockForceRelease), 0, 0, 0, 1, 0, 2},
		"large domain":     {CommandVersion, 1, byte(KindInit), 0, 0, 0, 0x80, 0x80, 4},
		"unsorted map":     swapped,
		"a key twice":      twice,
		"another version":  append([]byte{CommandVersion + 1}, good[1:]...),
		"unknown kind":     {CommandVersion, 1, 250, 0, 0, 0},
		"empty extension":  {2, 1, byte(KindLockAcquire), flagExtended, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0},
		"extended before":  {1, 1, byte(KindLockAcquire), flagExtended, 0, 0, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0},
		"extended tick":    {2, 1, byte(KindTick), flagExtended, 0, 0},
		"shared before":    {1, 1, byte(KindLockAcquire), 0, 0, 0, byte(Shared), 0, 0},
		"too early a kind": {1, 1, byte(KindLatchSet), 0, 0, 0, 1},
		"no purpose":       {3, 1, byte(KindSeqAlloc), flagExtended, 0, 0, 2, 0, 0},
		"unknown purpose":  {3, 1, byte(KindSeqAlloc), flagExtended, 0, 0, 2, 0, 3},
		"purpose before":   {2, 1, byte(KindSeqAlloc), flagExtended, 0, 0, 2, 0, 1},
		"dense before":     {2, 1, byte(KindSeqCreate), flagExtended, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1},
		"dense: no":        {3, 1, byte(KindSeqCreate), flagExtended, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0},
		"reserve before":   {2, 1, byte(KindSeqReserve), 0, 0, 0},
		"confirm before":   {2, 1, byte(KindSeqConfirm), 0, 0, 0, 2, 1, 0},
		"worker before":    {2, 1, byte(KindWorkerAcquire), 0, 0, 0, 1, 0},
		"large worker":     {3, 1, byte(KindWorkerExtend), 0, 0, 0, 0x80, 0x80, 0x80, 0x80, 0x10, 1},
		"extended reserve": {3, 1, byte(KindSeqReserve), flagExtended, 0, 0},
		"resize before":    {3, 1, byte(KindLockResize), 0, 0, 0, 1},
		"take before":      {4, 1, byte(KindLockTake), 0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0},
		"too many names":   {2, 1, byte(KindLockAcquireAll), 0, 0, 0, 0xff, 0xff, 3, 0, 0, 0, 0, 0},
	} {
		if _, err := DecodeCommands(data); err == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}

// Commands stay in logs for years, so their encoding must never change.
func TestCommandEncodingIsStable(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		cs   []Command
		want string
	}{
		{[]Command{{Kind: KindTick}}, "\x01\x01\x02\x00\x00\x00"},
		{[]Command{{Kind: KindLockAcquire, Namespace: "ns", Name: "x", Session: 5, Generation: 1, Seq: 300, Ack: 299, EventsSeen: 2, NotAfter: 10,
			Secret: SecretHash{1, 15: 2}, Body: &Acquire{Mode: Exclusive, Wait: -1, Metadata: map[string]string{"k": "v"}}}},
			"\x01\x01\x14\x03\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02\x05\x01\xac\x02\xab\x02\x02\x14\x02ns\x01x\x01\x01\x01\x01k\x01v"},
		{[]Command{{Kind: KindSeqCreate, Name: "s", Body: &SeqCreate{Min: -1, Max: 9, Step: 2, Start: 3, HasMin: true, Strict: true, MaxRange: 64}},
			{Kind: KindSeqDelete, Name: "s"}},
			"\x01\x02\x1e\x00\x00\x01s\x01\x12\x04\x06\x01\x00\x00\x00\x01\x80\x01!\x00\x00\x01s"},
		{[]Command{{Kind: KindSeqAlloc, Name: "s", Body: &SeqAlloc{Count: 3}}}, "\x01\x01\x1f\x00\x00\x01s\x06\x00"},
		{[]Command{allocFor(ForUUID7s, V7Name, 3), {Kind: KindSeqAlloc, Name: "s", Body: &SeqAlloc{Count: 3, Purpose: ForUUIDs, Make: true}},
			createCommand("s", SeqCreate{Dense: true}), reserveCommand("s"), confirmCommand("s", NumberReply{Number: -1, Fence: 300}, true)},
			"\x03\x05\x1f\x04\x00\x05uuid7\x06\x00\x02\x1f\x04\x00\x01s\x06\x00\x81\x1e\x04\x00\x01s\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01" +
				"\"\x00\x00\x01s#\x00\x00\x01s\x01\xac\x02\x01"},
		{[]Command{{Kind: KindWorkerAcquire, Name: "p", Body: &WorkerAcquire{Workers: 64, Window: 5}},
			{Kind: KindWorkerExtend, Name: "p", Body: &WorkerLease{Worker: 3, Lease: 300}}, {Kind: KindWorkerRelease, Name: "p", Body: &WorkerLease{Worker: 3, Lease: 300}},
			{Kind: KindWorkerAcceptClock, Body: &AcceptClock{Clock: -1}}, {Kind: KindWorkerConfirm, Name: "p", Body: &WorkerConfirm{Floor: 1}},
			{Kind: KindTimestampWindow, Body: &TimestampWindow{Hi: 1}}},
			"\x03\x062\x00\x00\x01p@\n3\x00\x00\x01p\x03\xac\x024\x00\x00\x01p\x03\xac\x025\x00\x00\x00\x016\x00\x00\x01p\x027\x00\x00\x00\x02"},
		{[]Command{resizeCommand("s", 300)}, "\x04\x01\x1b\x00\x00\x01s\xac\x02"},
		{[]Command{{Kind: KindLockTake, Namespace: "ns", Name: "s", NotAfter: 1, Secret: SecretHash{1, 15: 2}, Body: &Take{TTL: 5, Owner: "o", Nonce: []byte("n"), Remember: 6,
			Sealed: []byte("sealed"), Acquire: Acquire{Mode: Semaphore, Wait: -1, Metadata: map[string]string{"k": "v"}, Count: 2, Limit: 300, Delay: 7, MaxHold: 8, Value: []byte("w")}}}},
			"\x05\x01\x1c\x03\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x02\x02ns\x01s\n\x01o\x01n\f" +
				"\x03\x01\x01\x01k\x01v\x02\xac\x02\x0e\x10\x01w\x06sealed"},
	} {
		got, err := EncodeCommands(c.cs)
		if err != nil || string(got) != c.want {
			t.Errorf("%q, want %q (%v)", got, c.want, err)
		}
	}
}

func TestCommandEncodingRespectsMemberVersion(t *testing.T) {
	t.Parallel()
	plain := acquireCommand("x", 0)
	for version, cs := range map[byte][]Command{
		2: {want{mode: Shared}.of("x"), want{mode: Semaphore, limit: 1}.of("x"), want{value: "v"}.of("x"), want{reentrant: true}.of("x"),
			allCommand(0, "x"), handOverCommand("x", 1, 2), proclaimCommand("x", 1, ""), barrierCommand("x", 2, 0), latchSetCommand("x", 1),
			countDownCommand("x", 1), latchWaitCommand("x", 0)},
		3: {createCommand("x", SeqCreate{Dense: true}), allocFor(ForUUIDs, "x", 1), allocFor(ForUUID7s, V7Name, 1),
			{Kind: KindSeqAlloc, Name: "x", Body: &SeqAlloc{Count: 1, Make: true}}, reserveCommand("x"), confirmCommand("x", NumberReply{}, false),
			workerCommand("x", 0, 0), extendCommand("x", 0, 0), releaseWorkerCommand("x", 0, 0), acceptCommand(0), confirmPoolCommand("x", 0), windowCommand(0)},
		4: {resizeCommand("x", 2)},
		5: {takeCommand("x", 1, "")},
		6: {doneCommand("x", "k", 1, 1), unmarkCommand("x", "k")},
	} {
		for _, c := range cs {
			for members := range uint32(version) {
				if _, err := EncodeCommandsAs(members, []Command{plain, c}); !errors.Is(err, ErrVersion) {
					t.Errorf("kind %d for members of version %d: %v", c.Kind, members, err)
				}
			}
			for _, members := range []uint32{uint32(version), 7} {
				if data, err := EncodeCommandsAs(members, []Command{plain, c}); err != nil || data[0] != max(version, min(byte(members), defaultCommandVersion)) {
					t.Errorf("kind %d for members of version %d: %v", c.Kind, members, err)
				}
			}
			if data, err := EncodeCommands([]Command{plain, c}); err != nil || data[0] != version {
				t.Errorf("kind %d: %v", c.Kind, err)
			}
		}
	}
	for members, version := range map[uint32]byte{0: 1, 1: 1, 2: 2, 3: 3, 4: 3, 7: 3} {
		if data, err := EncodeCommandsAs(members, []Command{plain}); err != nil || data[0] != version {
			t.Errorf("members of version %d get an entry of version %d: %v", members, data[0], err)
		}
	}
	if data, err := EncodeCommands([]Command{plain}); err != nil || data[0] != 1 {
		t.Error(err)
	}
}

// fill sets every field of v, using n-byte strings and maximum integers.
func fill(v reflect.Value, n int) {
	switch text := strings.Repeat("t", n); v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if !v.IsNil() {
			fill(v.Elem(), n)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			fill(v.Field(i), n)
		}
	case reflect.String:
		v.SetString(text)
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int64:
		v.SetInt(math.MaxInt64)
	case reflect.Int:
		v.SetInt(math.MaxInt32)
	case reflect.Array:
		fill(v.Index(0), n)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), n+1, n+1))
		fill(v.Index(n), n)
	case reflect.Map:
		v.Set(reflect.ValueOf(map[string]string{text: text, "": ""}))
	default:
		v.SetUint(math.MaxUint64 >> (64 - v.Type().Bits()))
	}
}

// commandsOfEachKind returns a command of each kind with n-byte strings and maximum integers,
// followed by an empty one of each kind.
func commandsOfEachKind(n int) (cs []Command) {
	for _, c := range emptyCommands() {
		kind := c.Kind
		fill(reflect.ValueOf(&c), n)
		c.Kind = kind
		c.written()
		cs = append(cs, c)
	}
	return append(cs, emptyCommands()...)
}

// FuzzDecodeCommands checks that entry data either fails to decode, or yields commands that
// re-encode identically and can be applied.
func FuzzDecodeCommands(f *testing.F) {
	for _, n := range []int{0, 1, subjects.MaxNamespaceBytes, subjects.MaxNamespaceBytes + 1, MaxOwnerBytes + 1, subjects.MaxNameBytes, subjects.MaxNameBytes + 1, MaxMetadataBytes + 1} {
		all := commandsOfEachKind(n)
		for i := range all {
			if data, err := EncodeCommands(all[i : i+1]); err != nil {
				f.Fatal(err)
			} else if n < MaxOwnerBytes || i < len(all)/2 {
				f.Add(data)
			}
		}
		data, err := EncodeCommands(all)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
		f.Add(data[:len(data)-1])
		f.Add(append(data, 0))
	}
	// A later version than the command requires.
	f.Add([]byte{CommandVersion, 1, byte(KindTick), 0, 0, 0})
	f.Add([]byte{CommandVersion, 0xff, 0xff, 0xff, 0xff, 0x0f, byte(KindTick), 0, 0, 0})             // 2³² commands
	f.Add([]byte{CommandVersion, 1, byte(KindTick), 0, 0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0, 0, 0, 0}) // a 4 GiB name
	f.Add([]byte{CommandVersion, 1, byte(KindLockAcquire), 0, 0, 0, 1, 0, 0xff, 0xff, 0xff, 0x0f, 0, 0})
	for seed := range uint64(20) {
		w := newWorkload(New(), randomPick(seed))
		for range 10 {
			if e := w.entry(); e.Command {
				f.Add(e.Data)
			}
		}
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		// Four input bytes can decode to a Command of a few hundred bytes.
		allocs.Within(t, len(data), 256<<10, 200, func() {
			if _, err := DecodeCommands(data); err != nil && len(err.Error()) < 16 {
				t.Fatalf("error message is too short: %q", err)
			}
		})
		cs, err := DecodeCommands(data)
		if err != nil {
			return
		}
		again, err := encode(data[0], cs)
		if err != nil || !bytes.Equal(again, data) {
			t.Fatalf("%x was decoded and encoded to %x (%v)", data, again, err)
		}
		// Anything that decodes can be applied.
		m := New()
		m.Apply(Entry{Index: 1, Term: 1})
		for i := range uint64(2) {
			if res := m.Apply(Entry{Index: 2 + i, Term: 1, Time: int64(i), Command: true, Data: data}); res.Err != nil || len(res.Replies) != len(cs) {
				t.Fatalf("%d replies for %d commands (%v)", len(res.Replies), len(cs), res.Err)
			}
			if err := m.check(); err != nil {
				t.Fatal(err)
			}
		}
	})
}
