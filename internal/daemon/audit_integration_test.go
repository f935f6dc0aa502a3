//go:build integration

package daemon_test

import "testing"

func TestAuditRecordsOnePairPerLargeDownload(t *testing.T) {
	checkAuditedDownload(t, 10<<20)
}
