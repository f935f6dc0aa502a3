package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/daemon/config"
)

// annotationNodeFile marks commands that treat --config as the `serve` configuration file. These
// commands read the local node's settings from the file, and do not apply it to their own flags.
const annotationNodeFile = "coordd_node_file"

// checkResult is the outcome of a check. Only checkFail causes exit code 1.
type checkResult string

const (
	checkOK   checkResult = "ok"
	checkWarn checkResult = "warn"
	checkFail checkResult = "fail"
)

// namedCheck is one row of a report.
type namedCheck struct {
	Name    string      `json:"name"`
	Result  checkResult `json:"result"`
	Message string      `json:"message"`
	Advice  string      `json:"advice"`
}

// checkReport is the output common to all `coordd check` commands. Some commands embed it to add
// fields.
type checkReport struct {
	Result checkResult  `json:"result"`
	Checks []namedCheck `json:"checks"`
}

func (r *checkReport) add(name string, result checkResult, message, advice string) {
	r.Checks = append(r.Checks, namedCheck{name, result, message, advice})
	order := []checkResult{"", checkOK, checkWarn, checkFail}
	if slices.Index(order, result) > slices.Index(order, r.Result) {
		r.Result = result
	}
}

// print writes doc, which contains the report, and returns exit code 1 if a check failed. Failed
// checks are regular output, so they go to stdout in every format.
func (r *checkReport) print(cmd *cobra.Command, format outputFormat, doc any) error {
	var err error
	if format == outputText {
		err = r.printText(cmd)
	} else if b, mErr := json.Marshal(doc); mErr != nil {
		return mErr
	} else {
		err = writeDocument(cmd.OutOrStdout(), format, b)
	}
	if err == nil && r.Result == checkFail {
		return exitStatus(exitError)
	}
	return err
}

func (r *checkReport) printText(cmd *cobra.Command) error {
	var rows [][]string
	for _, c := range r.Checks {
		rows = append(rows, []string{c.Name, string(c.Result), c.Message})
	}
	out := cmd.OutOrStdout()
	if err := table(out, []string{"CHECK", "RESULT", "WHAT"}, rows); err != nil {
		return err
	}
	for _, c := range r.Checks {
		if c.Advice == "" {
			continue
		}
		if _, err := fmt.Fprintf(out, "\n%s: %s\n", c.Name, c.Advice); err != nil {
			return err
		}
	}
	return nil
}

// nodeSettings returns the settings that `serve` would read from the environment and the --config
// file.
func nodeSettings(cmd *cobra.Command) (*config.Config, error) {
	serve, cfg, _ := newServe()
	return cfg, fillSettings(serve.Flags(), configPath(cmd.Flags(), os.Getenv), os.Getenv)
}
