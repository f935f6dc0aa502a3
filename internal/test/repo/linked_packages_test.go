package repo

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestCronParserAndZoneDataAreLinkedOnlyByServer(t *testing.T) {
	t.Parallel()
	for pkg, want := range map[string]bool{"cmd/coordd": true, "pkg/client": false} {
		out, err := exec.Command("go", "list", "-deps", module+"/"+pkg).Output()
		if err != nil {
			t.Fatal(err)
		}
		for _, dep := range []string{"time/tzdata", "github.com/netresearch/go-cron"} {
			if got := slices.Contains(strings.Fields(string(out)), dep); got != want {
				t.Errorf("%s links %s: %t, want %t", pkg, dep, got, want)
			}
		}
	}
}

func TestClientLinksNoServerCode(t *testing.T) {
	t.Parallel()
	serverCode := []string{module + "/pkg/server", module + "/pkg/raft", module + "/pkg/transport", module + "/pkg/locks", module + "/pkg/metrics",
		module + "/internal/daemon", module + "/internal/service", module + "/internal/machine",
		module + "/internal/gateway", module + "/internal/natsserver", "github.com/nats-io/nats-server", "github.com/dgraph-io/badger",
		"github.com/prometheus", "net/http/pprof"}
	for pkg, want := range map[string]bool{"pkg/server": true, "pkg/client": false} {
		out, err := exec.Command("go", "list", "-deps", module+"/"+pkg).Output()
		if err != nil {
			t.Fatal(err)
		}
		for _, prefix := range serverCode {
			if got := strings.Contains("\n"+string(out), "\n"+prefix); got != want {
				t.Errorf("%s links %s: %t, want %t", pkg, prefix, got, want)
			}
		}
	}
}

func TestRaftLibraryLinksNoServiceCode(t *testing.T) {
	t.Parallel()
	out, err := exec.Command("go", "list", "-deps", module+"/pkg/raft/...", module+"/pkg/transport/...").Output()
	if err != nil {
		t.Fatal(err)
	}
	for dep := range strings.FieldsSeq(string(out)) {
		dir, inModule := strings.CutPrefix(dep, module+"/")
		// transporttest imports testenv.
		allowed := raftCore.contains(dir) || base.contains(dir) || dir == "internal/test/testenv"
		if inModule && !allowed || within(dep, "github.com/nats-io") {
			t.Errorf("the Raft library links %s, want neither NATS nor code of the service", dep)
		}
	}
}
