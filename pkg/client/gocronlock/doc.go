// Package gocronlock coordinates gocron v2 schedulers through coordd. It is a separate module, so
// that the client does not depend on gocron.
//
// [NewJob] adds a job whose scheduled runs complete once across all schedulers. An [Elector] lets
// only one scheduler run jobs. Use one or the other in a scheduler, because gocron ignores job locks
// when it has an elector.
//
// The package exports no gocron.Locker. That interface receives neither the schedule nor the task's
// result, so it can prevent concurrent runs, but not a second run by a scheduler that starts later.
//
// See docs/adapters.md.
package gocronlock
