package helmtest

import (
	"slices"
	"strings"
	"testing"

	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
)

// alertIn returns an alert of the named PrometheusRule.
func alertIn(t *testing.T, m *manifest, object, alert string) monitoringv1.Rule {
	t.Helper()
	rules := objectNamed[*monitoringv1.PrometheusRule](t, m, object).Spec.Groups[0].Rules
	i := slices.IndexFunc(rules, func(r monitoringv1.Rule) bool { return r.Alert == alert })
	if i < 0 {
		t.Fatalf("PrometheusRule %s has no alert %s", object, alert)
	}
	return rules[i]
}

func TestAlertCoversReleaseWithoutMetrics(t *testing.T) {
	t.Parallel()
	rule := alertIn(t, releaseWith(t, setSecure, setOptional).mustRender(t), "coordd-absent", "CoorddMetricsAbsent")
	const want = `absent_over_time(coordd_has_leader{job="coordd/locks/coordd", namespace="locks"}[6d])`
	if got := rule.Expr.String(); got != want {
		t.Errorf("the rule's expression is %s, want %s", got, want)
	}
	if got := rule.Labels["severity"]; got != "critical" {
		t.Errorf("the rule's severity is %q, want critical", got)
	}
	// Without the ServiceMonitor, the chart does not know the job's name.
	m := releaseWith(t, setSecure, "prometheusRule.enabled=true").mustRender(t)
	if got := len(objectsOf[*monitoringv1.PrometheusRule](m)); got != 1 {
		t.Errorf("the chart rendered %d PrometheusRules without a ServiceMonitor, want 1", got)
	}
}

func TestAlertsUseBackupMaxAge(t *testing.T) {
	t.Parallel()
	// `helm upgrade --reuse-values` from an earlier chart leaves the value unset.
	for value, hours := range map[string]string{"3": "3", "null": "26"} {
		m := releaseWith(t, setSecure, setOptional, "prometheusRule.backupMaxAgeHours="+value).mustRender(t)
		if got := alertIn(t, m, "coordd", "CoorddBackupsStopped").Expr.StrVal; !strings.Contains(got, "> "+hours+" * 3600") {
			t.Errorf("CoorddBackupsStopped is %q, want a limit of %s hours", got, hours)
		}
		if got := *alertIn(t, m, "coordd", "CoorddNoBackup").For; string(got) != hours+"h" {
			t.Errorf("CoorddNoBackup waits for %s, want %sh", got, hours)
		}
	}
}

func TestServiceMonitorLabelsScheduledBackups(t *testing.T) {
	t.Parallel()
	setsLabel := func(c monitoringv1.RelabelConfig) bool { return c.TargetLabel == "scheduled" }
	for _, tls := range []string{setSecretTLS, setCertManager} {
		for backup, want := range map[string]bool{"backup.enabled=true": true, "backup.enabled=false": false} {
			m := releaseWith(t, tls, setUsers, "serviceMonitor.enabled=true", backup).mustRender(t)
			for i, endpoint := range objectNamed[*monitoringv1.ServiceMonitor](t, m, "coordd").Spec.Endpoints {
				if got := slices.ContainsFunc(endpoint.MetricRelabelConfigs, setsLabel); got != want {
					t.Errorf("%s, %s: endpoint %d sets the label: got %t, want %t", tls, backup, i, got, want)
				}
			}
		}
	}
}
