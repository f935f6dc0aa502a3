package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/schedule"
	"github.com/coordd/coordd/pkg/client"
)

// longestPreview keeps the rarest schedules within the years that RFC 3339 can express.
const longestPreview = 100

// schedulePreview is the result of `job next`.
type schedulePreview struct {
	Cron     string      `json:"cron"`
	Timezone string      `json:"timezone"`
	Times    []time.Time `json:"times"`
	Warning  string      `json:"warning"`
}

func jobNextCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "next [NAME]", Short: "Preview the next times of a schedule", Args: atMost(1),
		Long: "Print the next times of a job's recorded schedule, or of --cron, which needs no\n" +
			"cluster. Compare the times with those of your scheduler: a start at any other\n" +
			"time counts as the previous run, and is skipped if that run is done.",
		Example:           "  coordd job next nightly\n  coordd job next --cron '0 9 * * 1-5' --timezone Europe/Berlin",
		ValidArgsFunction: c.completeNames(jobNames),
	}
	var p schedulePreview
	f := cmd.Flags()
	f.StringVar(&p.Cron, "cron", "", "cron expression to evaluate instead of a job's schedule")
	f.StringVar(&p.Timezone, "timezone", "", "time zone for --cron, such as Europe/Berlin (default UTC)")
	count := f.Int("count", 7, fmt.Sprintf("number of times to print, 1 to %d", longestPreview))
	commandLineOnly(f, "cron", "timezone", "count")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		stored := len(args) == 1
		switch {
		case stored == f.Changed("cron"):
			return usagef("job next requires either a job name or --cron")
		case stored && f.Changed("timezone"):
			return usagef("--timezone requires --cron")
		case f.Changed("timezone") && p.Timezone == "":
			return usagef("invalid --timezone: must not be empty")
		case *count < 1 || *count > longestPreview:
			return usagef("invalid --count %d: must be between 1 and %d", *count, longestPreview)
		}
		if stored {
			if err := p.load(c, cmd, args[0]); err != nil {
				return err
			}
		}
		err := p.evaluate(time.Now(), *count)
		if err != nil && stored {
			return localFailure(fmt.Errorf("failed to evaluate the schedule of job %q: %w", args[0], err))
		} else if err != nil {
			return usagef("%w", err)
		}
		return p.print(cmd, *c.format)
	}
	return cmd
}

// load reads the schedule from the job's record.
func (p *schedulePreview) load(c *clientFlags, cmd *cobra.Command, name string) error {
	if err := checkName("job", name); err != nil {
		return err
	}
	return c.withClient(cmd, func(cl *client.Client) error {
		r, err := getJob(cmd.Context(), cl.Operator(), verb.JobGet, name)
		if err != nil {
			return err
		}
		p.Cron = r.GetJob().GetRecord().GetCron()
		p.Timezone = r.GetJob().GetRecord().GetTimezone()
		if p.Cron == "" {
			return &failure{exit: exitError, code: coorddv1.CodeNotFound,
				err: fmt.Errorf("job %q has no recorded cron schedule; use --cron to evaluate an expression", name)}
		}
		return nil
	})
}

func (p *schedulePreview) evaluate(after time.Time, count int) error {
	s, err := schedule.Parse(p.Cron, p.Timezone)
	if err != nil {
		return err
	}
	p.Timezone = cmp.Or(p.Timezone, "UTC")
	p.Warning = s.Warning()
	for range count {
		after = s.Next(after)
		p.Times = append(p.Times, after)
	}
	return nil
}

func (p *schedulePreview) print(cmd *cobra.Command, format outputFormat) error {
	if format != outputText {
		doc, err := json.Marshal(p)
		if err != nil {
			return err
		}
		return writeDocument(cmd.OutOrStdout(), format, doc)
	}
	if p.Warning != "" {
		fmt.Fprintln(cmd.ErrOrStderr(), "coordd: warning:", p.Warning)
	}
	var rows [][]string
	for _, at := range p.Times {
		rows = append(rows, []string{at.Format("Mon"), at.Format(time.RFC3339), at.UTC().Format(time.RFC3339)})
	}
	return table(cmd.OutOrStdout(), []string{"DAY", "TIME", "UTC"}, rows)
}
