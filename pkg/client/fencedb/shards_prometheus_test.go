//go:build linux

package fencedb

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// prometheus is a real server with the shipped configuration and rules. The server scrapes every
// second, and alerts fire after one minute instead of five.
type prometheus struct {
	t    *testing.T
	addr string
}

func startPrometheus(t *testing.T, c *testenv.Cluster) *prometheus {
	edits := []string{"_interval: 15s", "_interval: 1s", "for: 5m", "for: 1m"}
	for _, m := range c.Members {
		edits = append(edits, m.Name+":8411", m.HTTP) // a local caller needs no certificate
	}
	home := t.TempDir()
	for _, name := range []string{"prometheus.yml", "alerts.yml"} {
		shipped := must(os.ReadFile(filepath.Join("../../../deploy/compose/prometheus", name)))
		edited := strings.NewReplacer(edits...).Replace(string(shipped))
		ok(t, os.WriteFile(filepath.Join(home, name), []byte(edited), 0o600))
	}
	p := &prometheus{t: t, addr: testenv.Addresses(t, 1)[0]}
	testenv.Start(t, command("prometheus", "--config.file="+filepath.Join(home, "prometheus.yml"),
		"--storage.tsdb.path="+filepath.Join(home, "data"), "--web.listen-address="+p.addr, "--log.level=warn"))
	return p
}

// await waits until a query returns a sample.
func (p *prometheus) await(query string) {
	p.t.Helper()
	ok(p.t, testenv.Poll(query, func() error {
		code, body := testenv.Get("http://" + p.addr + "/api/v1/query?query=" + url.QueryEscape(query))
		var response struct {
			Data struct{ Result []json.RawMessage }
		}
		err := json.Unmarshal([]byte(body), &response)
		if err != nil || len(response.Data.Result) == 0 {
			return fmt.Errorf("the query returned status %d and %q, want a sample", code, body)
		}
		p.t.Logf("%s: %s", query, response.Data.Result)
		return nil
	}))
}
