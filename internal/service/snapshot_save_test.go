package service

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/version"
)

// saveBench returns a service whose snapshots contain content. takes receives a value for each
// snapshot created.
func saveBench(t *testing.T, content []byte, taking func() error) (b *bench, takes chan struct{}) {
	takes = make(chan struct{}, 64)
	dir := t.TempDir()
	b = newBench(t, Limits{}, Timing{}, func(_ *fakeNode, c *Config) {
		c.SaveSnapshot = func(_ context.Context, w io.Writer, _ uint32) (uint64, error) {
			takes <- struct{}{}
			if taking != nil {
				if err := taking(); err != nil {
					return 0, err
				}
			}
			_, err := w.Write(content)
			return 77, err
		}
		c.Scratch = func() (*os.File, error) {
			f, err := os.CreateTemp(dir, "save")
			if err != nil {
				return nil, err
			}
			return f, os.Remove(f.Name())
		}
	})
	t.Cleanup(func() {
		if left, err := filepath.Glob(dir + "/*"); err != nil || len(left) > 0 {
			t.Errorf("left behind: %v %v", left, err)
		}
	})
	return b, takes
}

// fetch downloads a snapshot, requesting each chunk twice.
func fetch(t *testing.T, b *bench, id string) []byte {
	t.Helper()
	var got []byte
	for {
		var o object
		for range 2 {
			o = b.admin("snapshot.save", fmt.Sprintf(`{"snapshot":%q,"offset":%d}`, id, len(got)))
			if o["error"] != nil {
				t.Fatalf("at %d: %v", len(got), o)
			}
		}
		data, err := base64.StdEncoding.DecodeString(o["data"].(string))
		check(t, err)
		size, _ := strconv.Atoi(o["size"].(string))
		if o["index"] != "77" || o["snapshot"] != id || o["offset"] != strconv.Itoa(len(got)) {
			t.Fatalf("part at %d: index %v, snapshot %v, offset %v", len(got), o["index"], o["snapshot"], o["offset"])
		}
		if got = append(got, data...); len(got) == size {
			return got
		}
	}
}

func TestSnapshotIsFetchedInParts(t *testing.T) {
	t.Parallel()
	content := make([]byte, 3*savePartBytes+1234)
	rng := rand.New(rand.NewPCG(1, 2))
	for i := range content {
		content[i] = byte(rng.Uint32())
	}
	b, takes := saveBench(t, content, nil)
	if got := fetch(t, b, "mine"); !bytes.Equal(got, content) {
		t.Fatalf("got %d bytes that differ", len(got))
	}
	if len(takes) != 1 {
		t.Errorf("got %d snapshots, want 1", len(takes))
	}
	// A fully downloaded snapshot can be replaced; a partially downloaded one cannot.
	b.admin("snapshot.save", `{"snapshot":"yours"}`)
	b.wantCode("snapshot.save", `{"snapshot":"third"}`, coorddv1.CodeBusy)
	b.wantCode("snapshot.save", `{}`, coorddv1.CodeBusy)
	b.wantCode("snapshot.save", `{"snapshot":"mine","offset":1}`, coorddv1.CodeNotFound)
	b.wantCode("snapshot.save", `{"snapshot":"yours","offset":99999999}`, coorddv1.CodeBadRequest)
	b.wantCode("snapshot.save", `{"snapshot":"y/o"}`, coorddv1.CodeBadRequest)
	if got := fetch(t, b, "yours"); !bytes.Equal(got, content) {
		t.Fatalf("got %d bytes that differ", len(got))
	}
	// A request at the end offset returns an empty chunk.
	o := b.admin("snapshot.save", fmt.Sprintf(`{"snapshot":"yours","offset":%d}`, len(content)))
	if o["error"] != nil || o["data"] != "" {
		t.Errorf("at the end: %v", o)
	}
	if o := b.admin("snapshot.save", `{}`); o["snapshot"] == "" || o["error"] != nil {
		t.Errorf("without a name: %v", o["error"])
	}
}

func TestSnapshotChunksNeverMixFormats(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := newBench(t, Limits{}, Timing{}, func(_ *fakeNode, c *Config) {
		c.Scratch = func() (*os.File, error) { return os.CreateTemp(dir, "") }
		c.SaveSnapshot = func(_ context.Context, w io.Writer, target uint32) (uint64, error) {
			downgrade := target != 0
			fill := []byte("n")
			if downgrade {
				fill = []byte("d")
			}
			_, err := w.Write(bytes.Repeat(fill, savePartBytes+1))
			return 77, err
		}
	})
	request := func(format, offset int) string {
		return fmt.Sprintf(`{"snapshot":"a","format":%d,"offset":%d}`, format, offset)
	}
	wantChunk := func(request string, want byte) {
		t.Helper()
		reply := b.admin("snapshot.save", request)
		encoded, _ := reply["data"].(string)
		data, err := base64.StdEncoding.DecodeString(encoded)
		if err != nil || len(data) == 0 || data[0] != want {
			t.Fatalf("snapshot.save %s returned %.8q and error %v, want a chunk of %q", request, data, reply["error"], want)
		}
	}
	for _, c := range []struct {
		format, other int
		want          byte
	}{{0, 11, 'd'}, {11, 0, 'd'}, {version.CurrentSnapshot, 11, 'n'}, {0, 99, 'd'}, {99, 0, 'n'}} {
		wantChunk(request(c.format, 0), c.want)
		b.wantCode("snapshot.save", request(c.other, 0), coorddv1.CodeBusy)
		b.wantCode("snapshot.save", request(c.other, savePartBytes), coorddv1.CodeNotFound)
		wantChunk(request(c.format, savePartBytes), c.want)
	}
}

// A failed snapshot does not block the next one.
func TestSnapshotFailureFreesSlot(t *testing.T) {
	t.Parallel()
	fails := make(chan error, 1)
	fails <- errors.New("disk failure")
	b, _ := saveBench(t, []byte("state"), func() error {
		select {
		case err := <-fails:
			return err
		default:
			return nil
		}
	})
	b.wantCode("snapshot.save", `{"snapshot":"a"}`, coorddv1.CodeInternal)
	if got := fetch(t, b, "b"); string(got) != "state" {
		t.Errorf("got %q", got)
	}
}

// While a snapshot is being created, retries wait for it and other requests get BUSY.
func TestSnapshotRetriesWaitForPendingSave(t *testing.T) {
	t.Parallel()
	hold := make(chan struct{})
	b, takes := saveBench(t, []byte("state"), func() error { <-hold; return nil })
	sub, inbox := b.Inbox()
	for range 3 {
		check(t, b.Conn.PublishRequest(subjects.OperatorPrefix+"snapshot.save", inbox, []byte(`{"snapshot":"a"}`)))
	}
	<-takes
	b.wantCode("snapshot.save", `{"snapshot":"b"}`, coorddv1.CodeBusy)
	close(hold)
	for range 3 {
		if o := b.Next(sub); o["size"] != "5" {
			t.Errorf("got %v", o)
		}
	}
	if len(takes) != 0 {
		t.Errorf("got %d extra snapshots", len(takes))
	}
}
