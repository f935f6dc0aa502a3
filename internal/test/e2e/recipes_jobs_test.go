//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/coordd/coordd/internal/test/testenv"
)

// nobodyID is the account that runs the recipes if the test runs as root.
const nobodyID = 65534

// reportHost has the files and the cluster of the job recipes in the manual. The cluster uses TLS,
// and the recipes' user has only the namespace billing.
type reportHost struct {
	dir    string // replaces /usr/local/bin, /opt and /etc/coordd
	url    string
	report string // replaces /opt/report
	config string // replaces /etc/coordd/client.yaml
	log    string // has the key of each run
}

// newReportHost returns a host whose report ends with the given shell command.
func newReportHost(t *testing.T, work string) *reportHost {
	t.Helper()
	profile := testenv.Production(t)
	users := read(t, profile.UsersFile) + "  - {user: billing, password: change-me, namespaces: [billing]}\n"
	testenv.Must(t, os.WriteFile(profile.UsersFile, []byte(users), 0o600))
	dir, err := os.MkdirTemp("", "recipe") // another account cannot enter t.TempDir
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, os.RemoveAll(dir)) })
	h := &reportHost{dir: dir, url: testenv.StartCluster(t, testenv.Binary(t), profile, 1).NATSURLs()}
	h.own(t, dir)
	h.write(t, "coordd", read(t, testenv.Binary(t)))
	h.write(t, "ca.crt", read(t, profile.CA))
	h.log = h.write(t, "log", "")
	h.report = h.write(t, "report", "#!/bin/sh\necho \"$COORDD_ONCE_KEY\" >>"+h.log+"\n"+work+"\n")
	h.config = h.write(t, "client.yaml", printedRecipe(t, "jobs.md", "nats-url:",
		"tls://10.0.0.1:4222,tls://10.0.0.2:4222,tls://10.0.0.3:4222", h.url, "/etc/coordd", dir))
	return h
}

func (h *reportHost) write(t *testing.T, name, text string) (path string) {
	t.Helper()
	syscall.ForkLock.RLock() // a child that inherits the open file would make its execution fail
	defer syscall.ForkLock.RUnlock()
	path = writeRecipeFile(t, h.dir, name, text)
	h.own(t, path)
	return path
}

func (h *reportHost) own(t *testing.T, path string) {
	t.Helper()
	if os.Getuid() == 0 {
		testenv.Must(t, os.Chown(path, nobodyID, nobodyID))
	}
}

// recipeStart is what a scheduler derives from a recipe.
type recipeStart struct {
	env, argv []string
	timeout   time.Duration // after which the scheduler kills the start, or 0
}

// run executes a start as an ordinary account, on a host in UTC.
func (h *reportHost) run(t *testing.T, start recipeStart) (output string, exitCode int) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "/usr/bin/env", start.argv...)
	cmd.Dir = h.dir
	cmd.Env = append([]string{"TZ=UTC", "PATH=" + h.dir + ":/usr/bin:/bin"}, start.env...)
	if os.Getuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobodyID, Gid: nobodyID}}
	}
	out, err := cmd.CombinedOutput()
	if _, exited := errors.AsType[*exec.ExitError](err); !exited {
		testenv.Must(t, err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// wantOneRunPerKey accepts a second key, because the test may span the scheduled time.
func (h *reportHost) wantOneRunPerKey(t *testing.T) {
	t.Helper()
	keys := strings.Split(strings.TrimSpace(read(t, h.log)), "\n")
	repeated := len(keys) > 1 && keys[0] == keys[1]
	if keys[0] == "" || repeated {
		t.Errorf("the report ran with the keys %q, want one run per key", keys)
	}
}

func (h *reportHost) crontab(t *testing.T) string {
	t.Helper()
	return printedRecipe(t, "jobs.md", "PATH=",
		"/usr/local/bin", h.dir, "/etc/coordd/client.yaml", h.config, "/opt/report", h.report)
}

func (h *reportHost) crontabStart(t *testing.T) recipeStart {
	variables, command, _ := strings.Cut(h.crontab(t), "0 2 * * *  ")
	return recipeStart{env: strings.Fields(variables), argv: []string{"sh", "-c", command}}
}

// timerStart splits the command as a shell does. deploy/systemd/test.sh runs the units in systemd.
func (h *reportHost) timerStart(t *testing.T) recipeStart {
	units := printedRecipe(t, "recipes.md", "OnCalendar=*-*-* 02:00 UTC", "/etc/coordd/client.yaml", h.config, "/opt/report", h.report)
	settings := map[string]string{}
	for line := range strings.Lines(units) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		settings[name] = value
	}
	if settings["User"] == "" {
		t.Error("the service runs as root, want a User setting")
	}
	timeout, err := time.ParseDuration(settings["TimeoutStartSec"])
	testenv.Must(t, err)
	return recipeStart{[]string{settings["Environment"]}, []string{"sh", "-c", "exec " + settings["ExecStart"]}, timeout}
}

// cronJobStart runs the container as a kubelet does: without a shell, and with only the manifest's
// environment.
func (h *reportHost) cronJobStart(t *testing.T) recipeStart {
	const service = "tls://coordd.coordd.svc.cluster.local.:4222"
	if !strings.Contains(read(t, "../../../docs/kubernetes.md"), service) {
		t.Errorf("the Helm guide lacks the URL %s of the CronJob", service)
	}
	manifest := printedRecipe(t, "recipes.md", "kind: CronJob", service, h.url, "/etc/coordd", h.dir, "/opt/report", h.report,
		"value: app}", "value: billing}") // deploy/helm/test runs the recipe with the guide's user
	_, jobSpec, _ := strings.Cut(manifest, "jobTemplate:\n    spec:\n")
	var job struct {
		Deadline int `yaml:"activeDeadlineSeconds"`
		Template struct {
			Spec struct {
				Containers [1]struct {
					Command []string
					Env     []struct {
						Name, Value string
						From        map[string]struct{ Name, Key string } `yaml:"valueFrom"`
					}
				}
			}
		}
	}
	testenv.Must(t, yaml.Unmarshal([]byte(jobSpec), &job))
	container := job.Template.Spec.Containers[0]
	start := recipeStart{argv: container.Command, timeout: time.Duration(job.Deadline) * time.Second}
	for _, variable := range container.Env {
		if ref, ok := variable.From["secretKeyRef"]; ok {
			create := printedRecipe(t, "recipes.md", "create secret generic "+ref.Name+" ", `"${app:?}"`, "change-me")
			_, value, _ := strings.Cut(create, "--from-literal="+ref.Key+"=")
			variable.Value = strings.TrimSpace(value)
		}
		start.env = append(start.env, variable.Name+"="+variable.Value)
	}
	return start
}

var recipeStarts = map[string]func(*reportHost, *testing.T) recipeStart{
	"crontab": (*reportHost).crontabStart,
	"timer":   (*reportHost).timerStart,
	"CronJob": (*reportHost).cronJobStart,
}

func TestRecipeRunsJobOnce(t *testing.T) {
	t.Parallel()
	for name, startOf := range recipeStarts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newReportHost(t, "true")
			for range 2 {
				if out, code := h.run(t, startOf(h, t)); code != 0 {
					t.Fatalf("the recipe exited with %d, want 0:\n%s", code, out)
				}
			}
			h.wantOneRunPerKey(t)
		})
	}
}

var recipeLimits = regexp.MustCompile(`--max-hold[ =](\w+) --wait[ =](\w+)`)

// wantNestedLimits checks that a waiter outlasts a hung run, and that the scheduler outlasts both.
func wantNestedLimits(t *testing.T, start recipeStart) {
	t.Helper()
	match := recipeLimits.FindStringSubmatch(strings.Join(start.argv, " "))
	if match == nil {
		t.Fatalf("the recipe runs %q, want --max-hold and --wait", start.argv)
	}
	maxHold, holdErr := time.ParseDuration(match[1])
	wait, waitErr := time.ParseDuration(match[2])
	testenv.Must(t, errors.Join(holdErr, waitErr))
	const interval = 24 * time.Hour
	killedEarly := start.timeout != 0 && start.timeout <= maxHold+wait
	if wait <= maxHold || killedEarly || max(start.timeout, maxHold+wait) >= interval {
		t.Errorf("--max-hold is %v, --wait %v and the timeout %v, want ascending limits below %v",
			maxHold, wait, start.timeout, interval)
	}
}

func TestRecipeStopsHungRun(t *testing.T) {
	t.Parallel()
	shorten := strings.NewReplacer("--max-hold 1h", "--max-hold 5s", "--max-hold=1h", "--max-hold=5s")
	recorded := regexp.MustCompile(`(FAILED .*--max-hold reached|LOST .*max_hold)`)
	for name, startOf := range recipeStarts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newReportHost(t, "sleep 300")
			start := startOf(h, t)
			wantNestedLimits(t, start)
			for i, argument := range start.argv {
				start.argv[i] = shorten.Replace(argument)
			}
			if out, code := h.run(t, start); code != 4 {
				t.Fatalf("the recipe exited with %d, want 4:\n%s", code, out)
			}
			start.argv = []string{"coordd", "job", "get", "nightly", "--check"}
			if out, code := h.run(t, start); code != 1 || !recorded.MatchString(out) {
				t.Errorf("job get --check exited with %d, want 1 and an attempt that matches %s:\n%s", code, recorded, out)
			}
		})
	}
}

func TestRecipeCrontab(t *testing.T) {
	t.Parallel()
	requireCron(t)
	h := newReportHost(t, "true")
	codes := h.write(t, "codes", "")
	crontab := strings.NewReplacer("0 2 * * *  coordd", "* * * * *  coordd", h.report, h.report+"; echo $? >>"+codes).
		Replace(h.crontab(t))
	startCronAs(t, "nobody", nobodyID, crontab)
	startCronAs(t, "nobody", nobodyID, crontab)
	testenv.Must(t, testenv.PollFor(time.Minute+testenv.Timeout, "both hosts to finish", func() error {
		if got := read(t, codes); !strings.HasPrefix(got, "0\n0\n") {
			return fmt.Errorf("cron's commands exited with %q, want 0 twice", got)
		}
		return nil
	}))
	h.wantOneRunPerKey(t)
}
