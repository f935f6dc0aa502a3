package cli

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

const (
	settingsPage  = "../../docs/settings.md"
	settingsBegin = "<!-- settings: written by `make generate` -->\n"
	settingsEnd   = "<!-- end -->\n"
)

// atRestart says when a setting counts that is neither in reloaded nor taken at each start.
var atRestart = map[string]string{
	"name":                        "the data directory is this member's for good",
	"cluster":                     "the data directory is of this cluster for good",
	"peers":                       "restart for new addresses; for the rest on an empty directory alone",
	"join":                        "restart for new addresses; for the rest on an empty directory alone",
	"standby":                     "restart turns it on, `coordd member standby NAME --off` turns it off",
	"config":                      "restart; what is in the file: as here",
	"nats-users":                  "restart; what is in the file: SIGHUP",
	"console-token-file":          "restart; what is in the file: SIGHUP",
	"console-operator-token-file": "restart; what is in the file: SIGHUP",
	"node-tls-cert":               "restart; what is in the file: by itself, within 10 s",
	"node-tls-key":                "restart; what is in the file: by itself, within 10 s",
	"node-tls-ca":                 "restart; what is in the file: by itself, within 10 s",
}

var (
	defaultInUsage = regexp.MustCompile(` ?\((default [^()]*|2 × min[^()]*)\)`)
	allowedNames   = regexp.MustCompile(`^%q is not a (?:member|cluster)'s name \((.*)\)$`)
	allowedValues  = regexp.MustCompile(`(?:is|are) not (?:a number )?((?:between|above|from|positive|1 to) ?.*?)(?: of A-Z.*)?$`)
)

// allowed returns what the checks of package config demand of each setting, from their messages.
func allowed(t *testing.T) map[string]string {
	t.Helper()
	found := make(map[string]string)
	files, err := filepath.Glob("../config/*.go")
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

// settingsTable is what docs/settings.md shows.
func settingsTable(t *testing.T) string {
	t.Helper()
	_, cfg, _ := newServe()
	cmd := commandOf(newRoot(), "serve")
	ranges, equal := allowed(t), cfg.Shared()
	var b strings.Builder
	b.WriteString("| setting | | default | allowed | a change counts after |\n|---|---|---|---|---|\n")
	row := func(f *pflag.Flag) {
		if f.Hidden || !configurable(f) {
			return
		}
		_, usage := pflag.UnquoteUsage(f)
		usage = strings.ReplaceAll(usage, " [$"+envName(f.Name)+"]", "")
		def := strings.Trim(f.DefValue, "[]")
		if m := defaultInUsage.FindStringSubmatch(usage); m != nil {
			usage = strings.Replace(usage, m[0], "", 1)
			if def == "" || def == "0" || def == "0s" {
				def = strings.TrimPrefix(m[1], "default ")
			} else {
				def += "; " + m[1]
			}
		}
		after := atRestart[f.Name]
		switch {
		case slices.Contains(reloaded, f.Name):
			after = "SIGHUP"
		case after == "":
			after = "restart"
		}
		if _, ok := equal[f.Name]; (ok || f.Name == "peers") && !strings.Contains(usage, "equal on all members") {
			usage += "; equal on all members"
		}
		fmt.Fprintf(&b, "| `--%s`<br>`$%s` | %s | %s | %s | %s |\n", f.Name, envName(f.Name), strings.ReplaceAll(usage, "|", `\|`), def, ranges[f.Name], after)
	}
	cmd.InheritedFlags().VisitAll(func(f *pflag.Flag) {
		if f.Name == "config" {
			row(f)
		}
	})
	cmd.LocalNonPersistentFlags().VisitAll(row)
	return b.String()
}

// TestGuideListsEverySetting compares the table with the program. With COORDD_UPDATE_DOCS=1 it writes it instead.
func TestGuideListsEverySetting(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile(settingsPage)
	check(t, err)
	head, rest, ok := strings.Cut(string(page), settingsBegin)
	got, tail, ended := strings.Cut(rest, settingsEnd)
	if !ok || !ended {
		t.Fatalf("%s has no place for the table", settingsPage)
	}
	want := settingsTable(t)
	if got == want {
		return
	}
	if os.Getenv("COORDD_UPDATE_DOCS") == "" {
		t.Fatalf("%s has another table than the program: run `make generate`", settingsPage)
	}
	check(t, os.WriteFile(settingsPage, []byte(head+settingsBegin+want+settingsEnd+tail), 0o644))
}
