package cli

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/coordd/coordd/internal/test/testenv/refpage"
)

// atRestart describes when a change applies, for settings that are neither reloaded nor simply read
// at each start.
var atRestart = map[string]string{
	"name":                        "cannot change",
	"cluster":                     "cannot change",
	"peers":                       "after bootstrap, used only as fallback addresses",
	"join":                        "after bootstrap, used only as fallback addresses",
	"standby":                     "only `coordd member standby NAME --off` disables it",
	"nats-users":                  "the contents reload within 10 s",
	"console-token-file":          "the contents reload within 10 s",
	"console-operator-token-file": "the contents reload within 10 s",
	"node-tls-cert":               "the contents reload within 10 s",
	"node-tls-key":                "the contents reload within 10 s",
	"node-tls-ca":                 "the contents reload within 10 s",
	"client-tls-ca":               "the contents reload within 10 s",
	"node-tls-ca-dir":             "the contents reload within 10 s",
}

var (
	defaultInUsage = regexp.MustCompile(` ?\((default [^()]*)\)`)
	allowedNames   = regexp.MustCompile(`^invalid (?:member|cluster) name %q: must be (.*)$`)
	allowedValues  = regexp.MustCompile(`: must be ((?:between|greater than|0 or greater|positive) ?.*)$`)
)

// allowed extracts the valid range of each setting from the validation messages of package config.
func allowed(t *testing.T) map[string]string {
	t.Helper()
	found := make(map[string]string)
	files, err := filepath.Glob("../daemon/config/*.go")
	if err != nil || len(files) == 0 {
		t.Fatalf("%d files, %v", len(files), err)
	}
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		check(t, err)
		ast.Inspect(file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || len(call.Args) < 2 {
				return true
			}
			setting, first := call.Args[0].(*ast.BasicLit)
			text, second := call.Args[1].(*ast.BasicLit)
			if f, ok := call.Fun.(*ast.Ident); !ok || f.Name != "Errorf" || !first || !second {
				return true
			}
			key, _ := strconv.Unquote(setting.Value)
			what, _ := strconv.Unquote(text.Value)
			if m := allowedValues.FindStringSubmatch(what); m != nil && !strings.Contains(m[1], "%d") {
				found[key] = strings.ReplaceAll(m[1], " (%v)", "")
			} else if m := allowedNames.FindStringSubmatch(what); m != nil && key != "peers" {
				found[key] = m[1]
			}
			return true
		})
	}
	return found
}

// settingRow returns the cells that describe a setting. shared means that all members need the same
// value.
func settingRow(f *pflag.Flag, allowed string, shared bool) []string {
	_, usage := pflag.UnquoteUsage(f)
	usage = strings.ReplaceAll(usage, envNote(f.Name), "")
	def := strings.Trim(f.DefValue, "[]")
	if m := defaultInUsage.FindStringSubmatch(usage); m != nil {
		usage = strings.Replace(usage, m[0], "", 1)
		def = strings.TrimPrefix(m[1], "default ")
	}
	if shared && !strings.Contains(usage, "the same on all members") {
		usage += "; must be the same on all members"
	}
	if slices.Contains(reloadableFlags, f.Name) {
		usage += "; SIGHUP applies a change"
	}
	if change := atRestart[f.Name]; change != "" {
		usage += "; " + change
	}
	return []string{"`--" + f.Name + "`<br>`$" + envName(f.Name) + "`", refpage.Escape(usage), def, allowed}
}

func TestReferenceSettings(t *testing.T) {
	t.Parallel()
	p := refpage.New("Server settings")
	p.Text("This page lists the configuration options of `coordd serve`. Each setting is a flag, an",
		"environment variable, and a key in the YAML file specified by `--config`, in that order of",
		"precedence. A key is the flag's name without `--`. A change needs a restart,",
		"unless the description says otherwise.")
	p.Text("See [Command line](../cli.md#configuration) for the value syntax, [Deploy](../deploy.md) for a",
		"complete configuration file, and [Tuning](../tuning.md) for choosing timeouts.",
		"The [limits](limits.md) are not settings, but [quotas](../quotas.md) can lower some of them.")
	_, cfg, _ := newServe()
	cmd := commandOf(newRoot(), "serve")
	ranges, shared := allowed(t), cfg.Shared()
	file := helpSection{title: "Configuration File", entries: []helpEntry{{name: "config"}}}
	for _, s := range append([]helpSection{file}, flagSections(cmd)...) {
		p.Text("##", s.title)
		p.Table("Setting", "Description", "Default", "Allowed values")
		for _, e := range s.entries {
			if f := cmd.Flag(e.name); configurable(f) {
				_, same := shared[f.Name]
				p.Row(settingRow(f, ranges[f.Name], same || f.Name == "peers")...)
			}
		}
	}
	p.Check(t, "settings.md")
}
