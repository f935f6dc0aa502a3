// Package duration parses the durations of flags, configuration files, environment variables and
// HTTP parameters.
package duration
