package cli

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/internal/natsserver/access"
)

// rejected is the expected result of an invalid text.
const rejected = "rejected"

// A surface parses a text, and returns the resulting value or rejected.
type surface func(text string) string

// settingSurfaces returns the sources of one setting of `serve`.
func settingSurfaces(t *testing.T, name string) map[string]surface {
	t.Helper()
	with := func(set func(flags *pflag.FlagSet, text string) error) surface {
		return func(text string) string {
			flags := serveCommand().Flags()
			if set(flags, text) != nil {
				return rejected
			}
			return flags.Lookup(name).Value.String()
		}
	}
	return map[string]surface{
		"the flag": with(func(flags *pflag.FlagSet, text string) error {
			return flags.Parse([]string{"--" + name + "=" + text})
		}),
		"the environment": with(func(flags *pflag.FlagSet, text string) error {
			environment := map[string]string{envName(name): text}
			return fillSettings(flags, "", func(key string) string { return environment[key] })
		}),
		"the file": with(func(flags *pflag.FlagSet, text string) error {
			return fillSettings(flags, writeTemp(t, name+": "+text), func(string) string { return "" })
		}),
	}
}

func writeTemp(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	check(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// httpSurfaces returns the sources of one parameter. next returns the path of the next request, and
// result extracts the value from the response.
func httpSurfaces(t *testing.T, n testNode, name string, next func() string, result func(body string) string,
) map[string]surface {
	t.Helper()
	post := func(query, contentType, body string) string {
		response, err := http.Post("http://"+n.HTTP+"/api/v1"+next()+query, contentType, strings.NewReader(body))
		check(t, err)
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		check(t, err)
		if response.StatusCode == http.StatusBadRequest {
			return rejected
		}
		return result(string(text))
	}
	form := func(text string) string { return url.Values{name: {text}}.Encode() }
	return map[string]surface{
		"a query": func(text string) string { return post("?"+form(text), "", "") },
		"a form":  func(text string) string { return post("", "application/x-www-form-urlencoded", form(text)) },
		"JSON":    func(text string) string { return post("", "application/json", fmt.Sprintf("{%q:%q}", name, text)) },
	}
}

// jsonField returns a function that extracts the last value of a field from a JSON document.
func jsonField(name string) func(body string) string {
	return func(body string) string {
		key := strconv.Quote(name) + ":"
		at := strings.LastIndex(body, key)
		if at < 0 {
			return body
		}
		value := body[at+len(key):]
		return strings.Trim(value[:strings.IndexAny(value, ",}")], `"`)
	}
}

func TestEverySurfaceParsesValuesAlike(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	requests := 0
	unique := func(prefix string) func() string {
		return func() string {
			requests++
			return prefix + strconv.Itoa(requests)
		}
	}
	ownBytes := func(body string) string {
		_, own, _ := strings.Cut(body, `"own":`)
		own, _, _ = strings.Cut(own, "}")
		return jsonField("bytes")(own + "}")
	}
	booleans := httpSurfaces(t, n, "cycle", unique("/sequences/s"), jsonField("cycle"))
	booleans["the users file"] = func(text string) string {
		a, err := access.Load(writeTemp(t, "users:\n- user: a\n  password: p\n  namespaces: a\n  admin: "+text))
		if err != nil {
			return rejected
		}
		return strconv.FormatBool(strings.Contains(strings.Join(a.Users[0].Publish, " "), "coord.admin.v1.>") ||
			strings.Contains(strings.Join(a.Users[0].Publish, " "), "quota.set"))
	}
	for _, kind := range []struct {
		setting string
		others  map[string]surface
		values  map[string]string
	}{
		{"compaction-bytes", httpSurfaces(t, n, "bytes", unique("/quotas/q"), ownBytes), map[string]string{
			"65537": "65537", "0100": "100", "1_000": "1000", "32kB": "32000", "32 k": "32000", "1.1KiB": "1127",
			"1.001Mi": "1049625", "1.000001GB": "1000001000", "2e3": "2000", " 7B ": "7",
			"1,5GB": rejected, "1.5": rejected, "-1": rejected, "8EiB": rejected, "32 megs": rejected,
		}},
		{"warmup-rounds", httpSurfaces(t, n, "max", unique("/sequences/s"), jsonField("max")), map[string]string{
			"12": "12", "010": "10", "+7": "7", "1_000": "1000", " 5 ": "5",
			"1e+06": "1000000", "1.048576e+06": "1048576", "02E3": "2000", "1.5e0": rejected, "1e99": rejected,
			"0x10": rejected, "1,000": rejected, "1.5": rejected, "5k": rejected, "99999999999999999999": rejected,
		}},
		{"journal-expiry", httpSurfaces(t, n, "ttl", func() string { return "/sessions" }, jsonField("ttl")), map[string]string{
			"15s": "15s", "15000ms": "15s", "0.5m": "30s", "0.000625d": "54s", " 20s ": "20s",
			"15": rejected, "15 sec": rejected, "1,5s": rejected,
		}},
		{"standby", booleans, map[string]string{
			"true": "true", "YES": "true", "on": "true", "1": "true", "t": "true",
			"False": "false", "no": "false", "OFF": "false", "0": "false", "maybe": rejected, "2": rejected,
		}},
	} {
		for _, surfaces := range []map[string]surface{settingSurfaces(t, kind.setting), kind.others} {
			for name, parse := range surfaces {
				for text, want := range kind.values {
					if got := parse(text); got != want {
						t.Errorf("parsing %q in %s returned %s, want %s", text, name, got, want)
					}
				}
			}
		}
	}
}

func TestSizeFlagsAcceptUnits(t *testing.T) {
	t.Parallel()
	checked := 0
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			want := "1536KiB"
			switch {
			case strings.Contains(f.Usage, "maximum MiB"):
				want = "2"
			case f.Value.Type() != "bytes" && !strings.Contains(f.Usage, "bytes"):
				return
			}
			checked++
			if err := f.Value.Set("1.5Mi"); err != nil || f.Value.String() != want {
				t.Errorf("setting %s --%s to 1.5Mi returned %s, %v, want %s", cmd.CommandPath(), f.Name, f.Value, err, want)
			}
		})
		for _, c := range cmd.Commands() {
			visit(c)
		}
	}
	visit(newRoot())
	if checked < 6 {
		t.Errorf("found %d size flags, want at least 6", checked)
	}
}
