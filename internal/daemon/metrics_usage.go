package daemon

import (
	"context"
	"time"

	"github.com/coordd/coordd/internal/machine"
)

// namespaceScanTimeout is longer than inspectTimeout, because each page waits for the applier.
const namespaceScanTimeout = 3 * time.Second

// scanNamespaces implements usage.Scan.
func (d *Daemon) scanNamespaces(visit func(*machine.QuotaInfo)) bool {
	svc := d.service.Load()
	if svc == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), namespaceScanTimeout)
	defer cancel()
	err := svc.EachQuota(ctx, visit)
	if err != nil {
		d.log.Debug("failed to read the namespaces for a scrape", "error", err)
	}
	return err == nil
}
