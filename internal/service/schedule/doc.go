// Package schedule maps a job's start time to the run of a cron schedule that it belongs to.
//
// The parser library matches only wall times. This package maps them to instants, because cron
// implementations disagree about daylight-saving changes and every variant must find the same run:
//
//   - When clocks go forward, the first skipped time is due at the change, and any later skipped
//     time is due when it would have been without the change.
//   - When clocks go back, both occurrences of a repeated time belong to one run.
//   - A schedule that matches every hour follows real time, and neither rule applies.
package schedule
