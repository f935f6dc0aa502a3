package schedule

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	cron "github.com/netresearch/go-cron"
)

// generatedExpressions returns a fixed mix of ordinary, unusual and invalid expressions.
func generatedExpressions() []string {
	choices := []string{
		"0 0 * */15 5/20 50-10 */60",
		"0 0 30 * */45 1-59/2 5/20 50-10 50-10,0-59 */60 +5 1,,2 *-5/2",
		"0 2 2 * */2 1-3 2,14 22-2 22-2/2 */24 3-3/2 30-2",
		"* * * ? 1 29 30 1-7 1-31 */1 */2 */31 */100,1-7 5,* *,5 28-3 , L",
		"* * * * 2 2,4 */3 */12 JAN-jun nov-feb",
		"* * * ? 0 7 mon-fri 0-6 */2 */7 */8 1/2 1,* fri-mon mon-sun 5-1/2 ,",
	}
	random := rand.NewPCG(1, 2)
	all := strings.Fields("@yearly @annually @monthly @weekly @daily @midnight @hourly @reboot")
	for i := range 2000 {
		var texts []string
		for _, choice := range choices[min(i%5, 1):] {
			options := strings.Fields(choice)
			texts = append(texts, options[random.Uint64()%uint64(len(options))])
		}
		all = append(all, strings.Join(texts, " "))
	}
	return all
}

// parseReleased has the options of release 0.3.0. The result is nil for a rejected expression.
func parseReleased(expr string) *cron.SpecSchedule {
	options := cron.SecondOptional | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow |
		cron.Descriptor | cron.DowOrDom
	parsed, err := cron.MustNewParser(options).WithMaxSearchYears(9).Parse(expr)
	if err != nil {
		return nil
	}
	s := parsed.(*cron.SpecSchedule)
	s.Location = time.UTC
	if min(s.Second, s.Minute, s.Hour, s.Dom, s.Month, s.Dow) == 0 || s.Next(time.Unix(0, 0)).IsZero() {
		return nil
	}
	return s
}

// The digest is the result of this test on release 0.3.0, so the test also detects a change in the
// library. Never update the digest.
func TestScheduleKeepsReleasedRuns(t *testing.T) {
	t.Parallel()
	const want = "5872d98ab38e71c8fe6a5e8c9263ea6288013fbda992ffd879e63a857bf9f496"
	starts := []string{"2024-02-29T23:59:58Z", "2024-03-31T01:10:00Z", "2024-07-12T14:00:00Z", "2024-10-27T01:30:00Z"}
	digest := sha256.New()
	accepted := 0
	for _, expr := range generatedExpressions() {
		walls := parseReleased(expr)
		if walls == nil {
			continue
		}
		accepted++
		// The library has changed this form, so only the digest checks it.
		changed := strings.HasSuffix(expr, " 5-1/2")
		for _, text := range starts {
			start := instant(t, text)
			if got := mustParse(t, expr, "").next(start.Unix()); got != walls.Next(start).Unix() && !changed {
				t.Errorf("%q after %s is due at %v, want %v", expr, text, time.Unix(got, 0).UTC(), walls.Next(start))
			}
			due, end := mustParse(t, expr, "Europe/Berlin").Run(start)
			fmt.Fprintln(digest, expr, due.Unix(), end.Unix())
		}
	}
	if got := fmt.Sprintf("%x", digest.Sum(nil)); got != want {
		t.Errorf("the runs of %d expressions have the digest %s, want %s", accepted, got, want)
	}
}
