// Package scalar has the only parser for each kind of single value that people type: sizes,
// integers, booleans, times and k=v pairs. Package duration parses durations. Flags, the environment,
// configuration files, the users file and the HTTP API all use these parsers, so that a text means
// the same everywhere.
//
// The parsers ignore surrounding white space. Each error completes a sentence that starts with the
// name of a setting.
package scalar
