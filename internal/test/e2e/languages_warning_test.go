//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// TestClientsWarnAboutStartOffSchedule checks the default output of each client, for a start that
// executes the run and for one that skips it. pkg/client/gocronlock is another module, with its own
// test. This test is not parallel, because it replaces the default logger's output.
func TestClientsWarnAboutStartOffSchedule(t *testing.T) {
	member := testenv.StartCluster(t, testenv.Binary(t), testenv.Plain(), 1).Members[0]
	command := func(name string, args ...string) string {
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Dir = testenv.Root(t)
		cmd.Env = append(os.Environ(), "PYTHONPATH=clients/python", "PYTHONDONTWRITEBYTECODE=1")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("%s returned %v, want success:\n%s", cmd, err, out)
		}
		return string(out)
	}
	for kind, start := range map[string]func(name, cron string) (output string){
		"CLI": func(name, cron string) string {
			return command(testenv.Binary(t), "lock", "run", name, "--nats-url", member.NATSURL,
				"--once-cron", cron, "--timezone", "UTC", "--wait", "1m", "--quiet", "--", "true")
		},
		"Go": func(name, cron string) string {
			var out strings.Builder
			defer log.SetOutput(log.Writer())
			log.SetOutput(&out)
			c, err := client.Connect(t.Context(), member.NATSURL)
			testenv.Must(t, err)
			_, err = c.Once(t.Context(), name, "", func(context.Context, *client.Lock) error { return nil }, client.Cron(cron, ""))
			testenv.Must(t, err)
			testenv.Must(t, c.Close())
			return out.String()
		},
		"Python": func(name, cron string) string {
			return command("python3", "-c",
				fmt.Sprintf("import coordd; coordd.connect(%q).once(%q, id, cron=%q)", member.HTTPURL, name, cron))
		},
		"JavaScript": func(name, cron string) string {
			return command("node", "-e",
				fmt.Sprintf("require('./clients/js').connect(%q).once(%q, { cron: %q }, () => {})", member.HTTPURL, name, cron))
		},
		"HTTP": func(name, cron string) string {
			return command("sh", "-ec", `response=$(curl -sf "$1" --data-urlencode "cron=$2")
				echo "$response"
				field() { echo "$response" | sed -n "s/.*\"$1\":\"\([^\"]*\)\".*/\1/p"; }
				[ -z "$(field token)" ] || curl -sf "$1/done" -H "Coordd-Token: $(field token)" -d "key=$(field key)"`,
				"sh", member.HTTPURL+"/api/v1/jobs/"+name, cron)
		},
	} {
		for delay, want := range map[time.Duration]int{time.Minute: 0, 5 * time.Hour: 1} {
			cron := time.Now().UTC().Add(-delay).Format("4 15 * * *")
			for _, effect := range []string{"executes", "skips"} {
				out := start(fmt.Sprint(kind, "-", want), cron)
				if got := strings.Count(out, "same time zone"); got != want {
					t.Errorf("%s: a start that is %v late and %s the run has %d warnings, want %d:\n%s",
						kind, delay, effect, got, want, out)
				}
			}
		}
	}
}
