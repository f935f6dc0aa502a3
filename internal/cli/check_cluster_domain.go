package cli

import (
	"fmt"

	"github.com/coordd/coordd/pkg/idgen"
)

const domainAdvice = "with MariaDB, store these UUIDs as BINARY(16) or CHAR(36), or use the format uuid7; other databases are not affected"

// domainProblem describes the limitation of an ID domain, or returns "" if it has none.
func domainProblem(domain uint32) string {
	// MariaDB rejects version 8 if octet 8 is 0x80. Multiples of 16 have the lowest value there.
	if idgen.V8(0, uint16(domain), 1)[8] > 0x80 {
		return ""
	}
	return fmt.Sprintf("MariaDB's UUID type rejects every 16th default UUID of domain %d", domain)
}

// domain never fails: a cluster cannot change its domain, and is healthy with any.
func (j *clusterChecker) domain() {
	domain := j.st.Cluster.GetDomain()
	switch problem := domainProblem(domain); {
	case domain == 0: // no node reported one
	case problem != "":
		j.add("id-domain", checkWarn, problem, domainAdvice)
	default:
		j.add("id-domain", checkOK, fmt.Sprint(domain), "")
	}
}
