package main

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestSlowDiskDelaysEachDurableWriteOnce(t *testing.T) {
	const delay = 5 * time.Millisecond
	d, err := newSlowDisk(delay)
	if err != nil {
		t.Skip(err)
	}
	for _, c := range []struct {
		name string
		flag int
		sync func(fd int) error
		want int64
	}{
		{"buffered write", 0, func(int) error { return nil }, 0},
		{"write and fsync", 0, unix.Fsync, 1},
		{"write and fdatasync", 0, unix.Fdatasync, 1},
		{"O_DSYNC write", unix.O_DSYNC, func(int) error { return nil }, 1},
	} {
		f, err := os.OpenFile(filepath.Join(t.TempDir(), "log"), os.O_RDWR|os.O_CREATE|c.flag, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		before, began := d.delayed.Load(), time.Now()
		err = d.do(func() error {
			_, err := f.WriteAt([]byte("entry"), 0)
			return errors.Join(err, c.sync(int(f.Fd())), f.Close())
		})
		got, took := d.delayed.Load()-before, time.Since(began)
		if err != nil || got != c.want || took < time.Duration(c.want)*delay {
			t.Errorf("%s: %d delays in %v, error %v; want %d delays", c.name, got, took, err, c.want)
		}
	}
}

func TestProxyDelaysAndPreservesTheStream(t *testing.T) {
	listen := func(host string) net.Listener {
		l, err := net.Listen("tcp", host+":0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		return l
	}
	const rtt = 10 * time.Millisecond
	sent := bytes.Repeat([]byte("0123456"), 30_000)
	echo, proxy := listen("127.0.0.1"), listen(proxyHost)
	go serveProxy(proxy, echo.Addr().String(), rtt)
	go func() {
		if c, err := echo.Accept(); err == nil {
			io.CopyN(c, c, int64(len(sent)))
			c.Close()
		}
	}()
	c, err := net.Dial("tcp", proxy.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	began := time.Now()
	go c.Write(sent)
	got, err := io.ReadAll(c)
	if took := time.Since(began); err != nil || !bytes.Equal(got, sent) || took < rtt {
		t.Errorf("received %d of %d bytes after %v, error %v", len(got), len(sent), took, err)
	}
}
