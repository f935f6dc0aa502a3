package main

import (
	"crypto/tls"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport/credentials"
)

func TestThrowawayCertificatesShareOneAuthority(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "new")
	members := make([]*credentials.Credentials, 8)
	var group sync.WaitGroup
	for i := range members {
		group.Go(func() {
			var err error
			if members[i], err = throwawayCredentials(dir, &settings{id: raft.MemberID(i + 1), out: &terminal{to: io.Discard}}); err != nil {
				t.Error(err)
			}
		})
	}
	if group.Wait(); t.Failed() {
		return
	}
	for _, m := range members[1:] {
		a, b := net.Pipe()
		group.Go(func() { io.Copy(io.Discard, tls.Server(b, members[0].Peers())) })
		if err := tls.Client(a, m.Peers()).HandshakeContext(t.Context()); err != nil {
			t.Error(err)
		}
		a.Close()
	}
	group.Wait()
	left, err := os.ReadDir(dir)
	if err != nil || len(left) != 1 {
		t.Fatalf("the directory must contain only the CA: %v, %v", left, err)
	}
	if info, err := left[0].Info(); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the CA must be private: %v, %v", info, err)
	}
}

func TestThrowawayAuthorityCorruptionNamesTheFile(t *testing.T) {
	t.Parallel()
	for _, content := range []string{"", "{}", `{"Cert":"eA==","Key":"eA=="}`} {
		file := filepath.Join(t.TempDir(), authorityFile)
		must(t, os.WriteFile(file, []byte(content), 0o600))
		if _, err := throwawayCredentials(filepath.Dir(file), &settings{id: 1}); err == nil || !strings.Contains(err.Error(), "delete "+file) {
			t.Errorf("%q: %v", content, err)
		}
	}
}
