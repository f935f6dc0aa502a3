//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// cronNamespaces are the arguments of unshare. The mounts are private, and all jobs end with cron.
var cronNamespaces = []string{"--mount", "--propagation=private", "--pid", "--mount-proc", "--kill-child"}

// isolatedCron hides the host's crontabs and PID file, and runs cron with the spool directory $1.
const isolatedCron = `
if [ -e /etc/crontab ]; then mount --bind /dev/null /etc/crontab; fi
if [ -e /etc/cron.d ]; then mount -t tmpfs -o mode=755 tmpfs /etc/cron.d; fi
mount --bind "$1" /var/spool
mount -t tmpfs tmpfs /run
exec cron -f -L 0
`

// requireCron skips the test unless startCron can work.
func requireCron(t *testing.T) {
	t.Helper()
	_, err := exec.LookPath("cron")
	if err == nil {
		err = system("unshare", append(cronNamespaces, "true")...)
	}
	if err != nil {
		fmt.Printf("SKIPPED: %s requires Debian's cron, root and namespaces\n", t.Name()) // .ci/run reads this line
		t.Skip(err)
	}
}

// startCron starts a cron daemon with one crontab of root, and returns the path of that file.
func startCron(t *testing.T, lines string) (crontab string) {
	t.Helper()
	return startCronAs(t, "root", 0, lines)
}

func startCronAs(t *testing.T, user string, uid int, lines string) (crontab string) {
	t.Helper()
	spool := t.TempDir()
	crontab = filepath.Join(spool, "cron", "crontabs", user)
	testenv.Must(t, os.MkdirAll(filepath.Dir(crontab), 0o700))
	testenv.Must(t, os.WriteFile(crontab, []byte("MAILTO=\"\"\n"+lines), 0o600))
	testenv.Must(t, os.Chown(crontab, uid, -1))
	testenv.Start(t, exec.Command("unshare", append(cronNamespaces, "sh", "-ec", isolatedCron, "sh", spool)...))
	return crontab
}
