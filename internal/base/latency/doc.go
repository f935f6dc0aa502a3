// Package latency provides a histogram of durations.
//
// Quantiles have a relative error of at most 1/64, for durations of up to 18 minutes.
package latency
