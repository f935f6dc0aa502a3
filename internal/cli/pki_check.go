package cli

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/base/certchain"
	"github.com/coordd/coordd/internal/raft/remedy"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/transport/credentials"
)

// reloadDelay is the time within which a node loads changed certificate files.
const reloadDelay = 10 * time.Second

func pkiCheckCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "check", Short: "Check that certificates are safe to install on a running cluster", Args: exactly(0),
		Long: "Compare NAME.crt and NAME.key in --dir, and the CAs in --ca, with the\n" +
			"certificates and CAs that each member has loaded. The check passes if the files\n" +
			"are valid, and the members keep trusting each other while you install the files\n" +
			"in any order. All members must be running. Clients are not checked.\n\n" +
			"With --installed, also wait until every member has loaded the files, for up to\n" +
			"10 s plus --timeout.\n\n" +
			"Exit codes:\n" +
			"  0  the check passed\n" +
			"  1  the check failed; the output names the member and the cause\n" +
			"  5  no node is reachable",
		Example: "  coordd pki check --dir new --ca both.crt\n  coordd pki check --dir new --ca both.crt --installed",
	}
	var p pkiCheck
	f := cmd.Flags()
	f.StringVar(&p.dir, "dir", "pki", "directory with the certificates and keys of all members")
	f.StringVar(&p.ca, "ca", "", "file with the CAs for the members to trust (default ca.crt in --dir)")
	f.BoolVar(&p.installed, "installed", false, "wait until every member has loaded the files")
	commandLineOnly(f, "ca", "installed")
	c := addClientFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		p.ca = cmp.Or(p.ca, filepath.Join(p.dir, authorityName+".crt"))
		return c.withClient(cmd, func(cl *client.Client) error {
			waitCtx, cancel := context.WithTimeout(cmd.Context(), reloadDelay+c.timeout)
			defer cancel()
			var report *checkReport
			err := retry(waitCtx, func() (retryable bool, _ error) {
				report = nil
				st, err := c.clusterStatus(cmd.Context(), cl)
				if err != nil {
					return false, err
				}
				report = p.check(st)
				if report.Result == checkFail {
					return p.installed, errUnsettled
				}
				return false, nil
			})
			if report == nil {
				return err
			}
			return report.print(cmd, *c.format, report)
		})
	}
	return cmd
}

// pkiCheck compares certificate files with those that the members have loaded.
type pkiCheck struct {
	dir, ca   string
	installed bool
}

// check returns a report with one row per member.
func (p *pkiCheck) check(st *clusterStatus) *checkReport {
	report := &checkReport{}
	members := slices.DeleteFunc(slices.Clone(st.Nodes), st.isRemoved)
	if len(members) == 0 {
		report.add("members", checkFail, "only removed nodes responded", "set --nats-url to the current members")
	}
	for _, n := range members {
		result, message, advice := p.checkMember(st.Cluster.GetName(), n, members)
		report.add(n.GetName(), result, message, advice)
	}
	return report
}

func (p *pkiCheck) checkMember(
	cluster string, n *coorddv1.NodeStatus, members []*coorddv1.NodeStatus,
) (result checkResult, message, advice string) {
	name, loaded := n.GetName(), n.GetTls()
	switch {
	case !n.GetReachable() || n.GetToldBy() != "":
		return checkFail, name + " is unreachable, so its certificates are unknown",
			"start or remove this member first; a member that misses a step of a CA rotation cannot reconnect"
	case n.GetCertificateEnd() == nil:
		return checkFail, name + " does not use TLS", "enable TLS first, as described in docs/security.md"
	case loaded == nil:
		return checkFail, fmt.Sprintf("%s runs version %s, which does not report its certificates",
			name, n.GetVersion()), "upgrade this member first"
	}
	base := filepath.Join(p.dir, name)
	creds, err := credentials.Load(credentials.Config{
		Cert:      base + ".crt",
		Key:       base + ".key",
		Authority: p.ca,
		Cluster:   cluster,
		Member:    name,
	})
	if err != nil {
		return checkFail, remedy.ForDaemon(err.Error()), ""
	}
	state := creds.State()
	planned := &coorddv1.TLSStatus{
		Fingerprint: certchain.Fingerprint(state.Certificate.Leaf),
		IssuingCas:  certchain.AuthorityIDs(state.Chains...),
		TrustedCas:  certchain.AuthorityIDs(state.Authorities),
	}
	var rejecting []string
	for _, other := range members {
		if distrusts(other.GetTls(), planned) {
			rejecting = append(rejecting, other.GetName())
		}
	}
	inUse := loaded.GetFingerprint() == planned.Fingerprint && slices.Equal(loaded.GetTrustedCas(), planned.TrustedCas)
	validity := ", valid until " + dateText(creds.NotAfter())
	switch {
	case len(rejecting) > 0:
		return checkFail, fmt.Sprintf("the CA of %s.crt is not trusted by %s", base, strings.Join(rejecting, ", ")),
			"first install a bundle of the old and the new CA on all members"
	case distrusts(planned, loaded):
		return checkFail, fmt.Sprintf("%s still uses a certificate whose CA is not in %s", name, p.ca),
			"keep the old CA in the bundle until all members use certificates of the new CA"
	case p.installed && loaded.GetReloadError() != "":
		return checkFail, reloadFailure(n), reloadAdvice
	case inUse:
		return checkOK, "installed" + validity, ""
	case p.installed:
		return checkFail, name + " has not loaded these files", "copy the files to this member; " +
			"systemd credentials also need a restart"
	}
	return checkOK, "safe to install" + validity, ""
}
