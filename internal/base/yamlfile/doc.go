// Package yamlfile parses YAML files of a limited size. It explains errors in terms of the file's
// contents, because the parser reports only a token.
package yamlfile
