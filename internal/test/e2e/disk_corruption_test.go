//go:build disk

package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// Faults that affect a whole directory rather than a single file.
const (
	oldCopy   = "old copy of the directory"
	emptied   = "empty directory with the old flags"
	inUse     = "directory in use by another process"
	notWriter = "directory on a read-only disk"
)

var wholeDir = []string{oldCopy, emptied, inUse, notWriter}

// trial describes one corruption of one node.
type trial struct {
	number int
	kind   string // "fault: file kind", or one of wholeDir
	fault  *fileFault
	files  fileKind
	nd     *node
	rnd    *rand.Rand
	// If needed is set, the only other running node lacks some of this node's entries, so the
	// cluster depends on this node until the third one returns. Otherwise the other two nodes have
	// continued without it.
	needed  bool
	orderly bool // stopped with SIGTERM
}

// plan returns n trials in random order, with each kind of damage equally frequent.
func plan(seed uint64, n int) (trials []trial) {
	rnd := rand.New(rand.NewPCG(seed, 2))
	for len(trials) < n {
		var round []trial
		for _, files := range fileKinds {
			for i := range fileFaults {
				round = append(round, trial{kind: fileFaults[i].name + ": " + files.name, fault: &fileFaults[i], files: files})
			}
		}
		for range 2 {
			for _, kind := range wholeDir {
				round = append(round, trial{kind: kind})
			}
		}
		rnd.Shuffle(len(round), func(i, j int) { round[i], round[j] = round[j], round[i] })
		trials = append(trials, round...)
	}
	trials = trials[:n]
	for i := range trials {
		tr := &trials[i]
		tr.number = i + 1
		tr.rnd = rand.New(rand.NewPCG(seed, 1000+uint64(i)))
		tr.needed = tr.rnd.IntN(3) == 0 && (tr.fault != nil || tr.kind == emptied)
		// A clean shutdown leaves no such files.
		tr.orderly = tr.rnd.IntN(2) == 0 && tr.files.name != "memtable log"
	}
	return trials
}

// testCorruptions damages one stopped node's directory at a time and checks how the node reacts.
// The other nodes always have an intact copy of all data.
func testCorruptions(t *testing.T, seed uint64, n int) {
	d := newDrill(t, 1200, 1200, 1200)
	d.load(6)
	failures := 0
	for i, tr := range plan(seed, n) {
		if i > 0 && i%25 == 0 {
			d.settle()
			d.load(6)
		}
		tr.nd = d.Members[tr.rnd.IntN(len(d.Members))]
		v, what, err := d.runTrial(&tr)
		if err != nil {
			t.Errorf("corruption %d, %s of %s (%s): %v", tr.number, tr.kind, tr.nd.Name, what, err)
			d.keep(fmt.Sprintf("corruption-%d", tr.number), d.evidenceDir())
			if failures++; failures == 5 {
				t.Fatal("too many failures")
			}
			v.outcome = "FAILED"
		}
		t.Logf("corruption %d of %d, %s of %s (%s): %s after %v%s", tr.number, n, tr.kind, tr.nd.Name, what, v.outcome, v.elapsed.Round(time.Millisecond), finalOutput(&v))
		d.repair(&tr, v.outcome)
	}
	d.end()
}

func finalOutput(v *startResult) string {
	if v.outcome != rejectedStart {
		return ""
	}
	lines := strings.Split(strings.TrimSpace(v.message), "\n")
	return ": " + lines[len(lines)-1]
}

// evidenceDir returns where a copy of the damaged directory is kept until the trial's result is
// known.
func (d *drill) evidenceDir() string { return filepath.Join(os.TempDir(), "aside") }

// runTrial stops a node, damages its directory, restarts it and classifies the result. The caller
// must call repair afterwards.
func (d *drill) runTrial(tr *trial) (v startResult, what string, err error) {
	others := d.Others(tr.nd)
	tr.rnd.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	switch tr.kind {
	case inUse:
		return d.tryInUse(tr)
	case notWriter:
		return d.tryReadOnly(tr)
	case oldCopy:
		if err := d.copyDirectory(tr); err != nil {
			return v, "", err
		}
	}
	if tr.fault != nil && tr.files.name == "snapshot" {
		if err := d.giveSnapshot(tr.nd); err != nil {
			return v, "", err
		}
	}
	witness, lagging := others[0], others[1]
	if tr.needed {
		lagging.Kill()
	}
	d.waitFor(15)
	if tr.needed {
		witness.Kill()
		// Nothing more is acknowledged, so the mark, which lags by 5 ms, catches up. A crash within
		// those 5 ms combined with damage to the log's tail is the double fault described in
		// guarantees.md.
		pause(d.t.Context(), 100*time.Millisecond)
	}
	if tr.orderly && !tr.needed {
		tr.nd.Terminate(d.t)
	} else {
		tr.nd.Kill()
	}
	if !tr.needed {
		d.waitFor(15) // the others now have everything that this node acknowledged
	}
	if what, err = d.damage(tr, witness.DataDir); err != nil {
		return v, what, err
	}
	began := time.Now()
	if err := tr.nd.Launch(); err != nil {
		return v, what, err
	}
	if tr.needed {
		if err := lagging.Launch(); err != nil {
			return v, what, err
		}
		d.waitForEither(tr.nd, lagging)
		if err := witness.Launch(); err != nil {
			return v, what, err
		}
		what += "; needed"
	}
	v, err = d.classifyStart(tr.nd, began)
	if err == nil && v.outcome == rejectedStart && tr.kind != emptied {
		err = d.checkUnchanged(tr.nd)
	}
	return v, what, err
}

// waitForEither gives two nodes a short time to elect a leader.
func (d *drill) waitForEither(a, b *node) {
	// A timeout is a valid outcome: the two nodes may be unable to elect a leader.
	_ = testenv.PollFor(1500*time.Millisecond, "an election", func() error {
		if a.PID() == 0 {
			return nil
		}
		if code, body := b.Get("/readyz"); code != 200 {
			return errors.New(body)
		}
		return nil
	})
}

// damage applies the trial's fault. If the directory has no suitable file of the chosen kind, it
// tries the other kinds.
func (d *drill) damage(tr *trial, healthy string) (what string, err error) {
	dir := tr.nd.DataDir
	switch tr.kind {
	case oldCopy:
		err = errors.Join(os.RemoveAll(dir), system("cp", "-a", "--sparse=always", dir+".old", dir), os.RemoveAll(dir+".old"))
		return "restored", errors.Join(err, d.saveEvidence(dir))
	case emptied:
		return "emptied", errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700), d.saveEvidence(dir))
	}
	p := &faultTarget{dir: dir, healthy: healthy, rnd: tr.rnd}
	for _, kind := range append([]fileKind{tr.files}, fileKinds...) {
		files, err := filepath.Glob(filepath.Join(dir, kind.pattern))
		if err != nil {
			return "", err
		}
		p.rnd.Shuffle(len(files), func(i, j int) { files[i], files[j] = files[j], files[i] })
		for _, file := range files {
			what, err = tr.fault.do(p, file)
			if err != nil {
				return what, err
			}
			if what != "" {
				tr.kind = tr.fault.name + ": " + kind.name
				return filepath.Base(file) + ": " + what, d.saveEvidence(dir)
			}
		}
	}
	return "", fmt.Errorf("no suitable file for the fault %s", tr.fault.name)
}

// saveEvidence saves a sparse copy of the damaged directory.
func (d *drill) saveEvidence(dir string) error {
	aside := d.evidenceDir()
	return errors.Join(os.RemoveAll(aside), system("cp", "-a", "--sparse=always", dir, aside))
}

// copyDirectory copies a node's directory and restarts the node.
func (d *drill) copyDirectory(tr *trial) error {
	tr.nd.Kill()
	dir := tr.nd.DataDir
	if err := system("cp", "-a", "--sparse=always", dir, dir+".old"); err != nil {
		return err
	}
	d.start(tr.nd)
	d.waitFor(15)
	return nil
}

// giveSnapshot ensures that a node has a snapshot by making it the leader and requesting one.
func (d *drill) giveSnapshot(nd *node) error {
	have, err := filepath.Glob(filepath.Join(nd.DataDir, "snapshots", "*.snap"))
	if err != nil || len(have) > 0 {
		return err
	}
	d.lead(nd)
	_, err = d.operate("snapshot", "save", filepath.Join(os.TempDir(), "backup.snap"))
	return err
}

// tryInUse starts a second process on a directory that is in use.
func (d *drill) tryInUse(tr *trial) (v startResult, what string, err error) {
	second := &node{Node: tr.nd.Node, Profile: tr.nd.Profile, Binary: d.bin, Flags: tr.nd.Flags, Log: tr.nd.Log + ".second"}
	// The second process gets the same addresses, but its probes must not reach the first one.
	second.Configure("--http-listen", tr.nd.HTTP)
	second.HTTP = "127.0.0.1:0"
	began := time.Now()
	if err := second.Launch(); err != nil {
		return v, "", err
	}
	defer second.Kill()
	v, err = d.classifyStart(second, began)
	if owner := fmt.Sprintf("process ID %d", tr.nd.PID()); err == nil && !strings.Contains(v.message, owner) {
		err = fmt.Errorf("error does not name the owner (%s): %s", owner, v.message)
	}
	if v.outcome != rejectedStart && err == nil {
		err = fmt.Errorf("outcome of a second process on the directory: %s, want a failed start", v.outcome)
	}
	return v, "second process", err
}

// tryReadOnly starts a node on a read-only disk.
func (d *drill) tryReadOnly(tr *trial) (v startResult, what string, err error) {
	tr.nd.Kill()
	disk := d.disks[slices.Index(d.Members, tr.nd)]
	if err := disk.readOnly(true); err != nil {
		return v, "", err
	}
	began := time.Now()
	if err := tr.nd.Launch(); err != nil {
		return v, "", err
	}
	v, err = d.classifyStart(tr.nd, began)
	if v.outcome != rejectedStart && err == nil {
		err = fmt.Errorf("outcome of a node on a read-only disk: %s, want a failed start", v.outcome)
	}
	tr.nd.Kill()
	return v, "remounted", errors.Join(err, disk.readOnly(false))
}

// repair applies the remedy for a failed start and waits until all nodes are healthy.
func (d *drill) repair(tr *trial, outcome string) {
	d.t.Helper()
	switch {
	case outcome == intact || outcome == recovered || tr.kind == inUse && outcome == rejectedStart:
	case tr.kind == notWriter && outcome == rejectedStart:
		d.start(tr.nd)
	default:
		d.replace(tr.nd)
	}
	d.waitReady(d.Members...)
	for _, nd := range d.Members {
		if err := checkTrace(nd.Output()); err != nil {
			d.t.Errorf("after corruption %d, %s: %v", tr.number, tr.kind, err)
		}
	}
}
