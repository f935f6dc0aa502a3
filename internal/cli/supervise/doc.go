// Package supervise runs a command under a lock and ensures that nothing the command started
// outlives the lock. `lock run`, `election campaign`, `seq run` and `drill` use it.
//
// [Run] starts the command in its own process group, forwards signals, hands over the terminal
// (POSIX XBD 11.1, "General Terminal Interface") and terminates orphans. A [Watchdog] process takes
// over if this process is killed or stopped. A [Pool] does the same for the many commands of
// `shard run`. The package also defines how every command of coordd reacts to stop signals.
package supervise
