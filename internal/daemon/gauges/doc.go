// Package gauges converts the states of jobs and shard groups into metrics. The daemon exports the
// metrics, and the simulator checks the alert rules against them.
package gauges
