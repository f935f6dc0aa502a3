//go:build net

package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/testenv"
)

// TestNetSlowDiskDelaysWriteOnce checks the fault itself: the availability guarantee covers slow
// disks only up to a limit, which a doubled delay would exceed.
func TestNetSlowDiskDelaysWriteOnce(t *testing.T) {
	const delay = 2 * time.Second // far more than the tracing costs on a busy machine
	volume := t.TempDir()
	mount(t, "tmpfs", volume, "tmpfs", 0, "size=1m")
	f, err := os.Create(filepath.Join(volume, "file"))
	testenv.Must(t, err)
	defer f.Close()
	heal := delayDurableWrites(t, os.Getpid(), delay)
	defer heal()
	began := time.Now()
	_, err = f.WriteAt([]byte("slot"), 0)
	testenv.Must(t, err)
	testenv.Must(t, unix.Fdatasync(int(f.Fd())))
	if took := time.Since(began); took < delay || took >= 2*delay {
		t.Errorf("a write and its sync took %v, want one delay of %v", took, delay)
	}
}
