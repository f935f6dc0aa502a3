package machine

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/coordd/coordd/internal/protocol/version"
)

var writeSample = flag.Bool("machine.write-sample", false, "write the sample of the current version")

// TestWriteSample writes only the sample of the current version, which changes until its release.
func TestWriteSample(t *testing.T) {
	if !*writeSample {
		t.Skip("requires -machine.write-sample")
	}
	name := fmt.Sprint("v", version.Current)
	write := func(file string, data []byte) {
		if err := os.WriteFile("testdata/"+file, data, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	writeLog := func(name string, log []byte) {
		write("entries-"+name+".jsonl", log)
		_, hash := goldenResults(t, name)
		write("results-"+name+".sha256", []byte(hash+"\n"))
	}
	writeLog(name+"-new", recordNewCluster(t))
	for seed := range uint64(10000) {
		if log, snapshot := recordSample(t, seed); snapshot != nil {
			writeLog(name, log)
			write("snapshot-"+name, snapshot)
			return
		}
	}
	t.Fatal("no seed produced a varied state, want one")
}

// recordNewCluster returns the first entries of a new cluster, up to its first UUID.
func recordNewCluster(t *testing.T) []byte {
	var entries bytes.Buffer
	for i, cs := range [][]Command{
		{{Kind: KindInit, Body: &Init{Domain: 20_000}}},
		{FinishCommand(version.Current), secretCommand(1), baseCommand(654_321)},
		{{Kind: KindSeqAlloc, Namespace: "ns", Name: "s", Body: &SeqAlloc{Count: 1, Purpose: ForUUIDs, Make: true}}},
	} {
		data, err := EncodeCommandsAs(version.Current, cs)
		if err != nil {
			t.Fatal(err)
		}
		if err := json.NewEncoder(&entries).Encode(Entry{Index: uint64(i + 1), Term: 1, Command: true, Data: data}); err != nil {
			t.Fatal(err)
		}
	}
	return entries.Bytes()
}

// recordSample runs a workload through the finish of each release. The snapshot is nil if the state
// lacks a kind of object that testOldSnapshot requires, or an unmarked attempt.
func recordSample(t *testing.T, seed uint64) (log, snapshot []byte) {
	m := New()
	w := newWorkload(m, randomPick(seed))
	w.version = version.Current
	var entries bytes.Buffer
	apply := func(e Entry) {
		m.Apply(e) // goldenResults checks the result
		if err := json.NewEncoder(&entries).Encode(e); err != nil {
			t.Fatal(err)
		}
	}
	for to := uint32(version.V050); to <= version.Current; to++ {
		for range 80 {
			apply(w.entry())
		}
		finish := []Command{FinishCommand(to), secretCommand(byte(to))}
		if to >= version.V060 {
			finish = append(finish, baseCommand(654_321), defaultCommand("billing", UserDefault{}, billingDefault))
		}
		data, err := EncodeCommandsAs(to, finish)
		if err != nil {
			t.Fatal(err)
		}
		w.index++
		apply(Entry{Index: w.index, Term: w.term, Time: w.now, Wall: w.wall(), Command: true, Data: data})
	}
	for range 240 {
		c := m.Live().Counts()
		varied := c.LocksHeld >= 2 && c.Sessions >= 5 && min(c.Sequences, c.LockWaiters, c.Latches, c.Barriers) > 0
		if varied && snapshot == nil && hasUnmarkedAttempt(m) {
			snapshot = save(t, m.Live())
		}
		apply(w.entry())
	}
	return entries.Bytes(), snapshot
}

func hasUnmarkedAttempt(m *Machine) (found bool) {
	for _, e := range m.jobs.records.Values() {
		r := e.decode()
		r.eachAttempt(func(a *JobAttempt) { found = found || a.Unmarked })
	}
	return found
}
