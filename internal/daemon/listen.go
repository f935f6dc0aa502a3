package daemon

import (
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"

	"github.com/coordd/coordd/internal/ports"
)

// listenOn listens on addr. The error names the setting.
func listenOn(setting, addr string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, listenError(setting, addr, err)
	}
	return l, nil
}

// checkListen verifies that addr can be bound. The NATS server binds the address itself, but its
// errors do not name the setting.
func checkListen(setting, addr string) error {
	if addr == "" {
		return nil
	}
	if err := ports.Probe(addr); err != nil {
		return listenError(setting, addr, err)
	}
	return nil
}

func listenError(setting, addr string, err error) error {
	return fmt.Errorf("--%s %s: %w", setting, addr, listenCause(err))
}

// listenCause strips the operation and address that package net adds to an error, because the
// caller's message includes the address.
func listenCause(err error) error {
	var op *net.OpError
	if errors.As(err, &op) {
		err = op.Err
	}
	if errors.Is(err, syscall.EADDRNOTAVAIL) && op != nil { // the name may resolve to another host
		return fmt.Errorf("address %s is not (yet) assigned to this host: %w", op.Addr, syscall.EADDRNOTAVAIL)
	}
	var sys *os.SyscallError
	if errors.As(err, &sys) {
		return sys.Err
	}
	return err
}
