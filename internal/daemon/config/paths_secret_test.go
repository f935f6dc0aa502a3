package config

import (
	"strings"
	"testing"
)

func TestPathSettingsRejectAKeyWithoutQuotingIt(t *testing.T) {
	var c Config
	for _, path := range c.inputPaths() {
		*path.value = "-----BEGIN PRIVATE KEY-----\nhunter2"
		if err := c.checkShellSyntax(); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("checking a key as --%s returned %v, want an error without the key", path.name, err)
		}
		*path.value = ""
	}
}
