package config

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
)

func beginMember(t *testing.T, dir, cluster, name string) {
	t.Helper()
	l, err := badgerlog.Open(badgerlog.Options{Dir: dir, ClusterName: cluster, Member: MemberID(cluster, name), MemberName: name, BallastBytes: -1})
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestDataDirRecordsItsOwner(t *testing.T) {
	t.Chdir(t.TempDir())
	beginMember(t, "vol", "prod", "old-host")
	c := Config{DataDir: "vol"}
	if err := c.completeIdentity(); err != nil || c.Name != "old-host" || c.Cluster != "prod" || c.AdoptedOnHost == "" {
		t.Errorf("%+v, %v", c, err)
	}
	c = Config{DataDir: "vol", Name: "n1", Cluster: "dev"} // rejected later, at startup
	if err := c.completeIdentity(); err != nil || c.Name != "n1" || c.Cluster != "dev" || c.AdoptedOnHost != "" {
		t.Errorf("%+v, %v", c, err)
	}
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	host, _, _ = strings.Cut(host, ".")
	c = Config{}
	if err := c.completeIdentity(); err != nil || c.Name != host || c.DataDir != host+".coordd" || c.Cluster != DefaultCluster {
		t.Errorf("%+v, %v", c, err)
	}
}

func TestDataDirOfAnotherMemberBlocksBootstrap(t *testing.T) {
	t.Chdir(t.TempDir())
	beginMember(t, "old-host.coordd", "coordd", "old-host")
	var refused *Error
	err := (&Config{}).completeIdentity()
	if !errors.As(err, &refused) || refused.Transient() || !strings.Contains(err.Error(), "--name old-host resumes the member in old-host.coordd") ||
		!strings.Contains(err.Error(), "creates a new") {
		t.Errorf("%v", err)
	}
	c := Config{Name: "new-host"}
	if err := c.completeIdentity(); err != nil || c.DataDir != "new-host.coordd" {
		t.Errorf("explicitly named new member: %+v, %v", c, err)
	}
	// A renamed backup directory does not block the bootstrap.
	if err := os.Rename("old-host.coordd", "aside.coordd"); err != nil {
		t.Fatal(err)
	}
	if err := (&Config{}).completeIdentity(); err != nil {
		t.Error(err)
	}
}

func TestRenamedHostCheckRejectsUnreadableDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("notes.coordd", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := checkRenamedHost("new-host"); err != nil {
		t.Errorf("next to a regular file, the check returned %v, want nil", err)
	}
	// Unlike a file without permissions, a directory is unreadable for root too.
	if err := os.MkdirAll("old-host.coordd/sidecar", 0o700); err != nil {
		t.Fatal(err)
	}
	if err := checkRenamedHost("new-host"); err == nil || !strings.Contains(err.Error(), "old-host.coordd") {
		t.Errorf("the check returned %v, want an error that names old-host.coordd", err)
	}
}
