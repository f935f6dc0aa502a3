package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestRotationChecksWhatItDeletes(t *testing.T) {
	t.Parallel()
	type byYear map[int][]byte
	first, second, third, current := snapshot(t, 1, 1), snapshot(t, 1, 2), snapshot(t, 1, 3), snapshot(t, 1, 5)
	lost := snapshot(t, 2, 9)
	full := syscall.ENOSPC
	for name, c := range map[string]struct {
		files    byYear
		keep     int
		failures []error // results of the first downloads
		wantErr  error
		want     []int
	}{
		"oldest first":            {files: byYear{2001: first, 2002: second}, keep: 2, want: []int{2002}},
		"lost clusters":           {files: byYear{2001: snapshot(t, 3, 1), 2002: snapshot(t, 2, 8), 2003: lost, 2004: first}, keep: 1, want: []int{2001, 2003}},
		"damaged newest":          {files: byYear{2001: snapshot(t, 2, 8), 2002: flipped(lost, -1)}, keep: 1, want: []int{2001}},
		"damaged only backup":     {files: byYear{2001: flipped(lost, -1)}, keep: 1, want: []int{2001}},
		"damaged before valid":    {files: byYear{2001: first, 2002: flipped(second, -1), 2003: nil}, keep: 2, want: []int{2001}},
		"wrong clocks":            {files: byYear{2999: first, 2001: second, 1970: third}, keep: 2, want: []int{1970}},
		"rolled back cluster":     {files: byYear{2001: snapshot(t, 1, 9)}, keep: 1, want: []int{2001}},
		"after a rollback":        {files: byYear{2001: snapshot(t, 1, 8), 2002: snapshot(t, 1, 9), 2003: first}, keep: 2, want: []int{2002, 2003}},
		"full after a rollback":   {files: byYear{2001: snapshot(t, 1, 9), 2002: first}, keep: 1, failures: []error{full, full}, wantErr: full, want: []int{2001, 2002}},
		"unknown contents":        {files: byYear{2001: laterState(t), 2002: flipped(first, 9), 2003: []byte("encrypted"), 2004: first}, keep: 2, want: []int{2001, 2002, 2003, 2004}},
		"newer formats":           {files: byYear{2001: first, 2002: newer(t, 1, 2), 2003: newer(t, 1, 3)}, keep: 2, want: []int{2003}},
		"newer before valid":      {files: byYear{2001: newer(t, 1, 1), 2002: second}, keep: 2, want: []int{2002}},
		"newer lost cluster":      {files: byYear{2001: snapshot(t, 2, 7), 2002: newer(t, 2, 8), 2003: flipped(lost, -1)}, keep: 1, want: []int{2002}},
		"full of newer formats":   {files: byYear{2001: newer(t, 1, 1), 2002: newer(t, 1, 2)}, keep: 2, failures: []error{full}, want: []int{2002}},
		"failed download":         {files: byYear{2001: first, 2002: second}, keep: 1, failures: []error{io.ErrClosedPipe}, wantErr: io.ErrClosedPipe, want: []int{2001, 2002}},
		"full volume":             {files: byYear{2001: first, 2002: second, 2003: third}, keep: 2, failures: []error{full}, want: []int{2003}},
		"quota for exactly keep":  {files: byYear{2001: first, 2002: second}, keep: 2, failures: []error{syscall.EDQUOT}, want: []int{2002}},
		"volume that stays full":  {files: byYear{2001: lost, 2002: first, 2003: second, 2004: flipped(third, -1)}, keep: 1, failures: []error{full, full}, wantErr: full, want: []int{2001, 2003}},
		"full volume below limit": {files: byYear{2001: first, 2002: second}, keep: 9, failures: []error{full}, wantErr: full, want: []int{2001, 2002}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			for year, data := range c.files {
				write(t, dir, nameOf(year), data)
			}
			s := saverOf(t, current)
			download := s.Download
			s.Download = func(ctx context.Context, w io.WriterAt, progress func(int64, int64)) (int64, error) {
				size, err := download(ctx, w, progress)
				if len(c.failures) > 0 {
					err = c.failures[0]
					c.failures = c.failures[1:]
				}
				return size, err
			}
			saved, err := s.ToDirectory(t.Context(), dir, c.keep)
			if !errors.Is(err, c.wantErr) {
				t.Fatalf("ToDirectory returned %v, want %v", err, c.wantErr)
			}
			var want []string
			if err == nil {
				want = append(want, filepath.Base(saved.File))
			}
			for _, year := range c.want {
				want = append(want, nameOf(year))
			}
			wantFiles(t, dir, want...)
		})
	}
}

func noLocks(*os.File) (bool, error) { return false, syscall.ENOLCK }

// useLocks must not be called from a parallel test.
func useLocks(t *testing.T, lock func(*os.File) (bool, error)) {
	tryLock = lock
	t.Cleanup(func() { tryLock = datadir.TryLock })
}

func TestRotationSurvivesConcurrentRuns(t *testing.T) {
	data := snapshot(t, 1, 1)
	for name, lock := range map[string]func(*os.File) (bool, error){
		"shared locks":   datadir.TryLock,
		"no locks":       noLocks,
		"per-host locks": func(*os.File) (bool, error) { return true, nil },
	} {
		t.Run(name, func(t *testing.T) {
			useLocks(t, lock)
			dir := t.TempDir()
			for range 5 {
				var wg sync.WaitGroup
				for range 3 {
					wg.Go(func() {
						if _, err := saverOf(t, data).ToDirectory(t.Context(), dir, 1); err != nil {
							t.Errorf("ToDirectory returned %v, want nil", err)
						}
					})
				}
				wg.Wait()
				if list, err := List(t.Context(), dir); err != nil || len(list) == 0 || list[0].Status != Valid {
					t.Fatalf("List returned %v, %v, want a valid backup", list, err)
				}
			}
		})
	}
}

func TestSweepDeletesOnlyAbandonedFiles(t *testing.T) {
	dir := t.TempDir()
	warn := func(message string) { t.Errorf("sweep warned %q, want no warning", message) }
	write(t, dir, "other.partial", nil)
	write(t, dir, nameOf(2001)+".partial", nil)
	write(t, dir, nameOf(2002)+"~1.partial", nil)
	testenv.Must(t, withPartial(filepath.Join(dir, nameOf(2003)), func(active *os.File) error {
		sweep(dir, isRotated, warn)
		wantFiles(t, dir, "other.partial", filepath.Base(active.Name()))

		useLocks(t, noLocks)
		idle := time.Now().Add(-2 * abandonedAfter)
		testenv.Must(t, os.Chtimes(write(t, dir, nameOf(2004)+"~1.partial", nil), idle, idle))
		sweep(dir, isRotated, warn)
		wantFiles(t, dir, "other.partial", filepath.Base(active.Name()))
		return nil
	}))
}
