package daemon

import (
	"os"
	"strconv"
)

// timerSlack is how late the kernel may end a sleep. By default that is 50 µs, and a thread of Go's runtime that sleeps for
// 20 µs, again and again while anything runs, takes a part of each operation's processor time. The timers of this program
// are for tens of milliseconds and more, and what depends on time, as leases do, reads the clock.
const timerSlack = 500_000 // ns

// relaxTimers sets the slack of all threads, and with it that of later ones. Without CAP_SYS_NICE only a thread itself may
// do so: then it is for whoever starts the process, as TimerSlackNSec= does in a unit of systemd.
func relaxTimers() {
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return // nothing depends on it
	}
	for _, t := range threads {
		_ = os.WriteFile("/proc/"+t.Name()+"/timerslack_ns", strconv.AppendInt(nil, timerSlack, 10), 0)
	}
}
