package files

import (
	"fmt"
	"io/fs"
	"os"
	"slices"
)

// CheckSecretMode returns an error with a remedy if the mode of a secret file is too permissive.
// The file's group may read it if the process belongs to that group, which is how Kubernetes
// passes a Secret to a non-root user.
func CheckSecretMode(path string, info fs.FileInfo) error {
	gid, known := groupOf(info)
	return checkSecretMode(path, info.Mode().Perm(), gid, known && inGroup(gid))
}

func checkSecretMode(path string, mode fs.FileMode, gid int, ownGroup bool) error {
	var problem string
	switch {
	case mode&0o007 != 0:
		problem = "all users can access it"
	case mode&0o020 != 0:
		problem = "its group can modify it"
	case mode&0o070 != 0 && !ownGroup:
		problem = fmt.Sprintf("group %d can access it, and this process is not in that group", gid)
	default:
		return nil
	}
	return fmt.Errorf(
		"%s has mode %04o, so %s: run chmod 600 %[1]s, or use mode 0640 or 0440 with a group of this process",
		path, mode, problem)
}

// inGroup reports whether gid is the effective or a supplementary group of this process.
func inGroup(gid int) bool {
	groups, _ := os.Getgroups() // on failure, only the effective group counts
	return gid == os.Getegid() || slices.Contains(groups, gid)
}
