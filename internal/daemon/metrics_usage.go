package daemon

import (
	"cmp"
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

// userNames lists the users of the users file.
func (d *Daemon) userNames() (names []string) {
	for _, u := range d.nats.Access().Users {
		if !u.InProcessOnly {
			names = append(names, cmp.Or(u.Name, u.NKey))
		}
	}
	return names
}

// sweepUsers records the disconnects of NATS clients until ctx is canceled.
func (d *Daemon) sweepUsers(ctx context.Context) {
	if d.users == nil {
		return
	}
	every(ctx, 2*time.Second, func() bool {
		d.users.Sweep(d.nats.IsConnected)
		return true
	})
}
