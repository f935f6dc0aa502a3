package machine

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/coordd/coordd/internal/protocol/version"
)

// Each sample uses the newest feature of its command version. The version 4 sample has a semaphore
// over its limit.
func TestSnapshotNeedsTheVersionOfItsSample(t *testing.T) {
	t.Parallel()
	for want := uint32(1); want <= CommandVersion; want++ {
		data, err := os.ReadFile(fmt.Sprintf("testdata/snapshot-v%d", want))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := SnapshotNeeds(bytes.NewReader(data)); got != want || err != nil {
			t.Errorf("the sample of version %d needs version %d: %v", want, got, err)
		}
	}
}

func TestEachFinishKeepsTheFormatsOfItsRelease(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for to := uint32(version.V050); to <= version.Current; to++ {
		finish := FinishCommand(to)
		if _, err := EncodeCommandsAs(to-1, []Command{finish}); !errors.Is(err, ErrVersion) {
			t.Errorf("encoding the finish of version %d below that limit returned %v, want ErrVersion", to, err)
		}
		r.entry(finish, secretCommand(1))
		data := save(t, r.m.Live())
		format := &data[len(snapshotMagic)+1]
		if got, want := restore(t, data).Live().Version(), version.Earliest(to); got != to || uint16(*format) != want.Snapshot {
			t.Errorf("the finish wrote version %d and snapshot format %d, want %+v", got, *format, want)
		}
		// No checksum covers the format.
		for _, *format = range []byte{*format - 1, *format + 1} {
			if _, err := Restore(bytes.NewReader(data)); !errors.Is(err, ErrSnapshot) {
				t.Errorf("Restore of version %d in snapshot format %d returned %v, want ErrSnapshot", to, *format, err)
			}
		}
	}
}
