// Package missed lists and counts the runs in the spans that the state machine records. It evaluates
// cron expressions, which the state machine must not do.
package missed
