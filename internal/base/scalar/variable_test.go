package scalar

import "testing"

func TestJobKeyWarning(t *testing.T) {
	t.Parallel()
	for want, keys := range map[bool][]string{
		true: {"$(date +%F)", "$(date +", "$(DAY)", "day-`date`", "${X}", "${1}", "$1", "$X", "run$X", "run_$day",
			"$env:DAY", "%F", "%%F", "day-%Y%m%d", "%-d", "%s", "%DATE%", "day-%date%", "%date:~0,4%", "{{ ds }}",
			"${{ github.run_id }}", "#{day}", "<%= day %>", "{% now %}", "report-{day}"},
		false: {"", "2026-12-22", "2026-12-22T02:00:00Z/cron/24h", "v1.2+3", "Outer$Inner", "US$5", "price-$5", "100%",
			"50%off", "100%-done", "a%2Fb", "caf%C3%A9", "%c3%bcber%20all", `{"a":{"b":"c"}}`, "{billing}:2026-12-22",
			"report (final)", "it's"},
	} {
		for _, key := range keys {
			if got := JobKeyWarning(key); (got != "") != want {
				t.Errorf("JobKeyWarning(%q) = %q, want a warning: %t", key, got, want)
			}
		}
	}
}
