package daemon

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"slices"
	"syscall"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/ports"
	"github.com/coordd/coordd/pkg/transport/udp"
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
	probe := ports.Probe
	if setting == "udp-local" {
		probe = ports.ProbeUDP
	}
	if err := probe(addr); err != nil {
		return listenError(setting, addr, err)
	}
	return nil
}

// listeners returns the addresses that a node binds.
func listeners(cfg *config.Config) []config.Listener {
	if cfg.PeerTransport != udp.Name {
		return cfg.Listeners()
	}
	socket := config.Listener{Setting: "udp-local", Addr: cfg.UDPLocal}
	if cfg.UDPLocal == config.DefaultUDPLocal {
		socket.Addr = cfg.PeerListen
	}
	return append(cfg.Listeners(), socket)
}

// checkListeners verifies that the node can bind its addresses once it has released those in held.
func checkListeners(cfg *config.Config, held []config.Listener) error {
	wanted := listeners(cfg)
	for i, l := range wanted {
		if l.Setting == "nats-cluster-listen" && cfg.RoutesOptional ||
			l.Setting == "peer-listen" && cfg.PeerTransport == customTransport {
			continue
		}
		if runtime.GOOS == "linux" && slices.ContainsFunc(wanted[:i], l.Overlaps) {
			return listenError(l.Setting, l.Addr, syscall.EADDRINUSE)
		}
		if slices.Contains(held, l) {
			continue
		}
		err := checkListen(l.Setting, l.Addr)
		if err != nil && !(errors.Is(err, syscall.EADDRINUSE) && slices.ContainsFunc(held, l.Overlaps)) {
			return err
		}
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
	if sys, ok := errors.AsType[*os.SyscallError](err); ok {
		return sys.Err
	}
	return err
}
