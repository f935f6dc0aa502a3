package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/config"
)

// annotationNodeFile marks commands whose --config names the file of `serve`, from which they learn about the node on this
// machine, and not one with their own flags.
const annotationNodeFile = "coordd_node_file"

// checkResult is what a check came to. Only a failed one has exit code 1.
type checkResult string

const (
	checkOK   checkResult = "ok"
	checkWarn checkResult = "warn"
	checkFail checkResult = "fail"
)

// namedCheck is one line of a report.
type namedCheck struct {
	Name    string      `json:"name"`
	Result  checkResult `json:"result"`
	Message string      `json:"message"`
	Advice  string      `json:"advice"`
}

// checkReport is what each form of `coordd check` answers with; some have more to say.
type checkReport struct {
	Result checkResult  `json:"result"`
	Checks []namedCheck `json:"checks"`
}

func (r *checkReport) add(name string, result checkResult, message, advice string) {
	r.Checks = append(r.Checks, namedCheck{name, result, message, advice})
	if order := []checkResult{"", checkOK, checkWarn, checkFail}; slices.Index(order, result) > slices.Index(order, r.Result) {
		r.Result = result
	}
}

// print writes doc, which holds the report, and ends with code 1 if a check failed. What failed is the answer here, not an
// error: it is on standard output in every format.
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

// nodeSettings are what `serve` would be given here, by the environment and the file of --config.
func nodeSettings(cmd *cobra.Command) (*config.Config, error) {
	serve, cfg, _ := newServe()
	return cfg, fillSettings(serve.Flags(), configPath(cmd.Flags(), os.Getenv), os.Getenv)
}
