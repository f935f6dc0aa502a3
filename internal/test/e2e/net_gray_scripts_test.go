//go:build net

package e2e

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/coordd/coordd/internal/test/testenv"
)

// addScripts adds a holder and a writer for each node, in Python and in JavaScript. These holders
// acquire no other lock after a loss.
func (h *holders) addScripts() {
	h.addScript("python", exec.Command("/usr/bin/python3", "-B", "testdata/clients/holders.py"))
	h.addScript("js", exec.Command("node", "testdata/clients/holders.mjs"))
}

func (h *holders) addScript(language string, cmd *exec.Cmd) {
	t := h.c.t
	for i := range h.c.Members {
		h.count++
		h.noteWrite(fmt.Sprint(language, " ", i))
	}
	output, input, err := os.Pipe()
	testenv.Must(t, err)
	defer input.Close()
	withLogin(cmd, h.c.Profile, h.c.Profile.App)
	cmd.Args = append(cmd.Args, h.c.HTTPURLs(), fmt.Sprint(h.writePause.Seconds()))
	cmd.Env = append(cmd.Env, "PYTHONPATH=../../../clients/python")
	cmd.Stdout = input
	testenv.Start(t, cmd)
	h.running.Go(func() {
		defer output.Close()
		for lines := bufio.NewScanner(output); lines.Scan(); {
			switch event, rest, _ := strings.Cut(lines.Text(), " "); event {
			case "wrote":
				h.noteWrite(language + " " + rest)
			case "held":
				h.holding.Add(1)
			case "lost":
				h.noteLoss(language + ": " + rest)
			default:
				t.Logf("%s: %s", language, lines.Text())
			}
		}
	})
}
