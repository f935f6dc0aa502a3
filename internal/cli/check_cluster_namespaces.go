package cli

import "slices"

// namespaces reports the users whose default namespace a users file does not show.
func (j *clusterChecker) namespaces() {
	var warnings []string
	for _, n := range j.up {
		warnings = append(warnings, n.GetNamespaceWarnings()...)
	}
	slices.Sort(warnings)
	if len(warnings) > 0 {
		j.addFinding("namespaces", checkWarn, slices.Compact(warnings), "",
			"set default_namespace for each such user, and install the same users file on all nodes")
	}
}
