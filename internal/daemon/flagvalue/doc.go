// Package flagvalue parses the values of flags. The same rules apply to values from the command
// line, the environment, the configuration file and an embedding program.
package flagvalue
