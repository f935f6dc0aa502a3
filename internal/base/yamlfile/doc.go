// Package yamlfile explains YAML errors in terms of the file's contents, because the parser reports
// only a token.
package yamlfile
