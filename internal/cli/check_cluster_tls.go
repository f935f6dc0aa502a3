package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// Remedies for certificate problems.
const (
	renewAdvice = "replace the certificate files (with a CA from coordd: `coordd pki issue --name NAME --force`); " +
		"nodes reload them without a restart"
	rotateAdvice   = "renew or rotate the CA, as described in docs/security.md; new member certificates alone are not enough"
	externalAdvice = "renew the certificates of the NATS servers, or the CA in --nats-ca"
	reloadAdvice   = "correct the files before the node restarts, because the node cannot start with them"
	trustAdvice    = "add the issuing CA to --node-tls-ca on all members before any restart; " +
		"until then, new connections between these members fail"
)

// tlsProblem is a problem with the certificates of a node.
type tlsProblem struct {
	text, advice string
	severe       bool
}

// tlsProblems returns the problems of nodes, including certificates that expire within notice.
func tlsProblems(nodes []*coorddv1.NodeStatus, now time.Time, notice time.Duration) (problems []tlsProblem) {
	checkExpiry := func(description string, end time.Time, advice string) {
		if !end.After(now) {
			problems = append(problems,
				tlsProblem{text: description + " expired on " + dateText(end), advice: advice, severe: true})
		} else if end.Sub(now) < notice {
			problems = append(problems, tlsProblem{text: description + " expires on " + dateText(end), advice: advice})
		}
	}
	for _, n := range nodes {
		name, state := n.GetName(), n.GetTls()
		if ca := state.GetExpiringCa(); ca != "" {
			checkExpiry(fmt.Sprintf("CA %q in the certificate chain of %s", ca, name),
				n.GetCertificateEnd().AsTime(), rotateAdvice)
		} else if n.GetCertificateEnd() != nil {
			checkExpiry("certificate of "+name, n.GetCertificateEnd().AsTime(), renewAdvice)
		}
		if end := state.GetExternalEnd(); end != nil {
			checkExpiry("certificate chain of the NATS servers of "+name, end.AsTime(), externalAdvice)
		}
		if state.GetReloadError() != "" {
			problems = append(problems, tlsProblem{text: reloadFailure(n), advice: reloadAdvice, severe: true})
		}
		for _, other := range nodes {
			if distrusts(state, other.GetTls()) {
				text := fmt.Sprintf("%s does not trust the CA of %s", name, other.GetName())
				problems = append(problems, tlsProblem{text: text, advice: trustAdvice})
			}
		}
	}
	return problems
}

func reloadFailure(n *coorddv1.NodeStatus) string {
	return fmt.Sprintf("%s failed to reload its certificates: %s",
		n.GetName(), escapeControls(n.GetTls().GetReloadError()))
}

// distrusts reports whether verifier is known to trust none of the CAs in the chain of presenter.
func distrusts(verifier, presenter *coorddv1.TLSStatus) bool {
	trusted, issuers := verifier.GetTrustedCas(), presenter.GetIssuingCas()
	if len(trusted) == 0 || len(issuers) == 0 {
		return false
	}
	return !slices.ContainsFunc(issuers, func(id string) bool { return slices.Contains(trusted, id) })
}

func (j *clusterChecker) certificates(now time.Time) {
	var problems, advice []string
	result := checkWarn
	for _, p := range tlsProblems(j.up, now, certificateWarn) {
		problems = append(problems, p.text)
		if !slices.Contains(advice, p.advice) {
			advice = append(advice, p.advice)
		}
		if p.severe {
			result = checkFail
		}
	}
	var ends []time.Time
	for _, n := range j.up {
		if end := n.GetCertificateEnd(); end != nil {
			ends = append(ends, end.AsTime())
		}
		if end := n.GetTls().GetExternalEnd(); end != nil {
			ends = append(ends, end.AsTime())
		}
	}
	description := "not in use"
	if len(ends) > 0 {
		description = "valid until " + dateText(slices.MinFunc(ends, time.Time.Compare))
	}
	j.addFinding("certificates", result, problems, description, strings.Join(advice, "; "))
}

// printTLSProblems prints the certificate problems that exist now. `check cluster` also gives
// advance notice of an expiry.
func (st *clusterStatus) printTLSProblems(out io.Writer) error {
	members := slices.DeleteFunc(slices.Clone(st.Nodes), st.isRemoved)
	for _, p := range tlsProblems(members, time.Now(), 0) {
		if _, err := fmt.Fprintf(out, "\n%s; %s\n", p.text, p.advice); err != nil {
			return err
		}
	}
	return nil
}
