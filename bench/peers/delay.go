package main

import (
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// delayLine runs functions in order, each a fixed time after it was added. Delays overlap, so the
// line adds latency without limiting throughput.
type delayLine struct {
	delay time.Duration
	queue chan delayed
}

type delayed struct {
	due time.Time
	run func()
}

// newDelayLine uses a timerfd, because Go's timers fire up to a millisecond late.
func newDelayLine(delay time.Duration) (*delayLine, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("timerfd_create", err)
	}
	l := &delayLine{delay, make(chan delayed, 4096)}
	go func() {
		timer := os.NewFile(uintptr(fd), "timerfd")
		defer timer.Close()
		var expirations [8]byte
		for d := range l.queue {
			if wait := time.Until(d.due); wait > 0 {
				if unix.TimerfdSettime(fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(wait))}, nil) == nil {
					timer.Read(expirations[:])
				}
				time.Sleep(time.Until(d.due)) // returns at once unless the timerfd failed
			}
			d.run()
		}
	}()
	return l, nil
}

func (l *delayLine) add(run func()) { l.queue <- delayed{time.Now().Add(l.delay), run} }

// close ends the line after the pending functions have run.
func (l *delayLine) close() { close(l.queue) }

// proxyHost is the loopback address of the delaying proxies. A proxy also dials from this address
// and listens on its target's port number. NATS servers derive each other's addresses from the
// source of a connection, so discovered routes are delayed too.
const proxyHost = "127.0.2.1"

// serveProxy forwards the listener's connections to target, and delays each direction by half of
// rtt.
func serveProxy(l net.Listener, target string, rtt time.Duration) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(proxyHost)}}
	for {
		in, err := l.Accept()
		if err != nil {
			return
		}
		out, err := dialer.Dial("tcp", target)
		if err != nil {
			in.Close()
			continue
		}
		go copyDelayed(out, in, rtt/2)
		go copyDelayed(in, out, rtt/2)
	}
}

// copyDelayed copies from src to dst, and closes dst after the last byte.
func copyDelayed(dst, src net.Conn, delay time.Duration) {
	line, err := newDelayLine(delay)
	if err != nil {
		fmt.Fprintln(os.Stderr, "proxy:", err)
		dst.Close()
		return
	}
	defer line.close()
	for buf := make([]byte, 64<<10); ; {
		n, err := src.Read(buf)
		if err != nil {
			line.add(func() { dst.Close() })
			return
		}
		chunk := slices.Clone(buf[:n])
		line.add(func() { dst.Write(chunk) }) // the opposite direction detects a closed dst
	}
}
