package main

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// floorCommand is the first argument of a driver that runs a node of the floor system.
	floorCommand  = "floor-node"
	floorTLSFlag  = "-tls"
	floorLogBytes = 4 << 20
	floorBlock    = 4096
)

// floorLog is a preallocated ring. One direct write makes a batch durable, without a metadata
// update.
type floorLog struct {
	f      *os.File
	buf    []byte // page-aligned
	offset int64
}

func openFloorLog(path string) (*floorLog, error) {
	buf, err := unix.Mmap(-1, 0, floorLogBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return nil, err
	}
	const flags = os.O_RDWR | os.O_CREATE | unix.O_DSYNC
	f, err := os.OpenFile(path, flags|unix.O_DIRECT, 0o600)
	if errors.Is(err, unix.EINVAL) {
		f, err = os.OpenFile(path, flags, 0o600)
	}
	if err == nil {
		_, err = f.WriteAt(buf, 0)
	}
	return &floorLog{f: f, buf: buf}, err
}

// persist makes everything that arrives on in durable, and reports the total number of durable
// bytes after each write. A replica that lags writes its whole backlog at once.
func (l *floorLog) persist(in io.Reader, acknowledge func(total uint64) error) error {
	for total := uint64(0); ; {
		n, err := in.Read(l.buf)
		if err != nil {
			return err
		}
		size := (n + floorBlock - 1) / floorBlock * floorBlock
		if l.offset+int64(size) > floorLogBytes {
			l.offset = 0
		}
		if _, err := l.f.WriteAt(l.buf[:size], l.offset); err != nil {
			return err
		}
		l.offset += int64(size)
		total += uint64(n)
		if err := acknowledge(total); err != nil {
			return err
		}
	}
}

// runFloorNode runs a follower, or the leader if args names followers.
func runFloorNode(args []string) error {
	var config *tls.Config
	if len(args) > 3 && args[0] == floorTLSFlag {
		pair, err := tls.LoadX509KeyPair(args[2], args[3])
		if err != nil {
			return err
		}
		if config, err = trusting(args[1]); err != nil {
			return err
		}
		config.Certificates = []tls.Certificate{pair}
		args = args[4:]
	}
	if len(args) != 2 && len(args) != 4 {
		return errors.New("usage: " + floorCommand + " [-tls CA CERT KEY] LOG LISTEN [FOLLOWER FOLLOWER]")
	}
	log, err := openFloorLog(args[0])
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", args[1])
	if err != nil {
		return err
	}
	if config != nil {
		listener = tls.NewListener(listener, config)
	}
	if len(args) == 4 {
		return runFloorLeader(log, listener, args[2:], config)
	}
	leader, err := listener.Accept()
	if err != nil {
		return err
	}
	acknowledge := func(total uint64) error { return binary.Write(leader, binary.BigEndian, total) }
	if err := acknowledge(0); err != nil {
		return err
	}
	return log.persist(leader, acknowledge)
}

// dialFloorFollower waits for the follower's first acknowledgment, because a proxy accepts
// connections even before the follower listens.
func dialFloorFollower(addr string, config *tls.Config) (conn net.Conn, err error) {
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		if conn, err = dialFloor(addr, config); err != nil {
			continue
		}
		if _, err = io.ReadFull(conn, make([]byte, 8)); err == nil {
			return conn, nil
		}
		conn.Close()
	}
	return nil, err
}

type floorRequest struct {
	conn net.Conn
	body []byte
}

func (r floorRequest) key() []byte   { return r.body[2 : 2+int(r.body[1])] }
func (r floorRequest) value() []byte { return r.body[2+int(r.body[1]):] }

// respond needs no mutex, because a client has one request in flight.
func (r floorRequest) respond(number uint64, value []byte) {
	b := binary.BigEndian.AppendUint32(make([]byte, 0, 12+len(value)), uint32(8+len(value)))
	r.conn.Write(append(binary.BigEndian.AppendUint64(b, number), value...))
}

// floorBacklog queues batches for the leader's own log, which may lag behind the followers.
type floorBacklog chan []byte

func (q floorBacklog) Write(b []byte) (int, error) { q <- b; return len(b), nil }

// Read requires a buffer of at least twice the size of a batch.
func (q floorBacklog) Read(b []byte) (int, error) {
	n := copy(b, <-q)
	for len(q) > 0 && n < len(b)/2 {
		n += copy(b[n:], <-q)
	}
	return n, nil
}

func runFloorLeader(log *floorLog, listener net.Listener, followers []string, config *tls.Config) error {
	type ack struct {
		replica int
		total   uint64
		err     error
	}
	acks := make(chan ack, 1024)
	var replicas []io.Writer
	for i, addr := range followers {
		conn, err := dialFloorFollower(addr, config)
		if err != nil {
			return err
		}
		replicas = append(replicas, conn)
		go func() {
			for a := (ack{replica: i}); a.err == nil; acks <- a {
				a.err = binary.Read(conn, binary.BigEndian, &a.total)
			}
		}()
	}
	own := make(floorBacklog, 1024)
	replicas = append(replicas, own)
	go func() {
		acks <- ack{
			err: log.persist(own, func(total uint64) error { acks <- ack{replica: 2, total: total}; return nil }),
		}
	}()

	state := &floorState{locks: map[string]*floorLock{}, ids: map[string]uint64{}}
	requests := make(chan floorRequest, 4096)
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go state.serve(conn, requests)
		}
	}()
	var batch []floorRequest
	var sent uint64
	for {
		batch = append(batch[:0], <-requests)
		for len(requests) > 0 && len(batch) < cap(requests) {
			batch = append(batch, <-requests)
		}
		var entry []byte
		for _, r := range batch {
			entry = append(entry, r.body...)
		}
		sent += uint64(len(entry))
		for _, replica := range replicas {
			if _, err := replica.Write(entry); err != nil {
				return err
			}
		}
		for durable := 0; durable < 2; {
			if a := <-acks; a.err != nil {
				return a.err
			} else if a.total == sent {
				durable++
			}
		}
		for _, r := range batch {
			state.apply(r)
		}
	}
}

type floorLock struct {
	token   uint64 // zero if the lock is free
	waiters []floorRequest
}

type floorState struct {
	values    sync.Map
	locks     map[string]*floorLock
	ids       map[string]uint64
	lastToken uint64
}

// serve responds to a client's reads and queues its writes.
func (s *floorState) serve(conn net.Conn, writes chan<- floorRequest) {
	defer conn.Close()
	for in := bufio.NewReader(conn); ; {
		body, err := readFrame(in, nil)
		if err != nil {
			return
		}
		if r := (floorRequest{conn, body}); body[0] != floorGet {
			writes <- r
		} else {
			stored, _ := s.values.Load(string(r.key()))
			value, _ := stored.([]byte)
			r.respond(0, value)
		}
	}
}

func (s *floorState) apply(r floorRequest) {
	switch r.body[0] {
	case floorPut:
		s.values.Store(string(r.key()), r.value())
		r.respond(0, nil)
		return
	case floorNextID:
		s.ids[string(r.key())]++
		r.respond(s.ids[string(r.key())], nil)
		return
	}
	l := s.locks[string(r.key())]
	if l == nil {
		l = &floorLock{}
		s.locks[string(r.key())] = l
	}
	switch {
	case r.body[0] == floorAcquire:
		l.waiters = append(l.waiters, r)
	case l.token != 0 && l.token == binary.BigEndian.Uint64(r.value()):
		l.token = 0
		r.respond(1, nil)
	default:
		r.respond(0, nil)
	}
	// A waiter's request is already in the log, so a release grants the lock without another write.
	if l.token == 0 && len(l.waiters) > 0 {
		s.lastToken++
		l.token = s.lastToken
		l.waiters[0].respond(l.token, nil)
		l.waiters = l.waiters[1:]
	}
}
