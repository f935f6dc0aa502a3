package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
)

// TestDocumentedRestoreRepeatsNoNumber runs the commands of docs/reference/ids.md, "After a restore", with
// several step sizes.
func TestDocumentedRestoreRepeatsNoNumber(t *testing.T) {
	t.Parallel()
	doc, err := os.ReadFile("../../docs/reference/ids.md")
	check(t, err)
	_, section, _ := strings.Cut(string(doc), "\n## After a restore\n")
	section, _, _ = strings.Cut(section, "\n## ")
	procedure := regexp.MustCompile("(?s)```sh\n(.*?)```").FindStringSubmatch(section)
	if procedure == nil {
		t.Fatal(`docs/reference/ids.md has no shell commands in "After a restore"`)
	}
	var before, after, resumed strings.Builder
	for i, step := range []int{1, 10, -3} {
		draw := fmt.Sprintf("exec sh -c 'coordd id next --format int --seq s%d --count 3 >> issued%[1]d'\n", i)
		fmt.Fprintf(&before, "exec coordd seq create s%d --max 1000 --step %d\n%s", i, step, draw)
		after.WriteString(draw)
		fmt.Fprintf(&resumed, "exec sh -ec 'name=s%d step=%d last=$(tail -n 1 issued%[1]d); . ./procedure.sh'\n", i, step)
		fmt.Fprintf(&resumed, "stderr 'running clients keep their cached ranges'\n%s", draw)
		fmt.Fprintf(&resumed, "exec sh -c 'sort -u issued%d | wc -l'\nstdout '^ *9$'\n", i)
	}
	script := "node\n" + before.String() + "exec coordd snapshot save backup.snap\n" + after.String() + `stopnode
exec coordd snapshot restore backup.snap --name n1 --data-dir new --domain 40001
stdout '^Restart or reconnect all clients'
! stdout MariaDB
node --data-dir new
` + resumed.String() + `exec coordd seq delete s0
stderr 'running clients keep their cached ranges'
stopnode
-- procedure.sh --
` + procedure[1]
	dir := t.TempDir()
	check(t, os.WriteFile(filepath.Join(dir, "restore.txtar"), []byte(script), 0o600))
	testscript.Run(t, scriptParams(t, dir))
}

func TestCheckClusterWarnsOfLowDomains(t *testing.T) {
	t.Parallel()
	for domain, want := range map[uint32]checkResult{1: checkWarn, 16383: checkWarn, 16384: checkOK, 32768: checkOK, 65535: checkOK} {
		j := &clusterChecker{st: &clusterStatus{&document.Status{Cluster: &coorddv1.ClusterInfo{Domain: domain}}}}
		if j.domain(); j.Result != want || strings.Contains(j.Checks[0].Advice, "uuid7") != (want == checkWarn) {
			t.Errorf("domain %d: %+v, want %s", domain, j.checkReport, want)
		}
	}
}
