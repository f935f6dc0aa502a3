package cli

import (
	"fmt"

	"github.com/coordd/coordd/pkg/idgen"
)

const domainAdvice = "with MariaDB, store these UUIDs as BINARY(16) or CHAR(36), or use the format uuid7; " +
	"other databases are not affected"

// domainProblem describes the limitation of an ID domain, or returns "" if it has none.
func domainProblem(domain uint32) string {
	// MariaDB rejects a version 8 UUID if octet 8 is 0x80. Test a multiple of 16, which yields the
	// lowest value for that octet.
	if idgen.V8(0, uint16(domain), 1)[8] > 0x80 {
		return ""
	}
	return fmt.Sprintf("MariaDB's UUID type rejects every 16th default UUID of domain %d", domain)
}

// domain checks the ID domain. It warns but never fails, because the domain cannot be changed and
// does not affect cluster health.
func (j *clusterChecker) domain() {
	domain := j.st.Cluster.GetDomain()
	switch problem := domainProblem(domain); {
	case domain == 0: // no node reported a domain
	case problem != "":
		j.add("id-domain", checkWarn, problem, domainAdvice)
	default:
		j.add("id-domain", checkOK, fmt.Sprint(domain), "")
	}
}
