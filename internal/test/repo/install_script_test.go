//go:build integration && unix

package repo

import (
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/coordd/coordd/internal/test/testenv"
)

// The script must read each encoding that the server accepts.
func TestInstallScriptReadsEveryEncoding(t *testing.T) {
	const (
		config = "name: n1\npeer-listen: 10.0.0.1:8410 # Zürich\n"
		want   = "name: n2\npeer-listen: 10.0.0.2:8410 # Zürich\n"
	)
	script, err := filepath.Abs("../../../deploy/systemd/install-node.sh")
	testenv.Must(t, err)
	windows := "\ufeff" + strings.ReplaceAll(config, "\n", "\r\n")
	wide := func(order binary.ByteOrder) []byte {
		data, err := binary.Append(nil, order, utf16.Encode([]rune(windows)))
		testenv.Must(t, err)
		return data
	}
	for name, data := range map[string][]byte{
		"UTF-8":          []byte(config),
		"UTF-8 with BOM": []byte(windows),
		"UTF-16LE":       wide(binary.LittleEndian),
		"UTF-16BE":       wide(binary.BigEndian),
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for _, fake := range []string{"ssh", "scp"} {
				testenv.Must(t, os.WriteFile(filepath.Join(dir, fake), []byte("#!/bin/sh\n"), 0o755))
			}
			testenv.Must(t, os.WriteFile(filepath.Join(dir, "coordd.yaml"), data, 0o600))
			cmd := exec.Command(script, "n2", "10.0.0.2")
			cmd.Dir = dir
			cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"))
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("install-node.sh returned %v and %q, want success", err, out)
			}
			got, err := os.ReadFile(filepath.Join(dir, "n2.yaml"))
			testenv.Must(t, err)
			if string(got) != want {
				t.Errorf("install-node.sh wrote %q, want %q", got, want)
			}
		})
	}
}
