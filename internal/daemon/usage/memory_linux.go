package usage

import "syscall"

// hostMemory uses a system call, because systemd can hide /proc/meminfo from a service.
func hostMemory() uint64 {
	var info syscall.Sysinfo_t
	if err := syscall.Sysinfo(&info); err != nil {
		return noLimit
	}
	return uint64(info.Totalram) * uint64(info.Unit)
}
