package files

import (
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestSecretModes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		mode     fs.FileMode
		ownGroup bool
		want     string
	}{
		{0o600, false, ""},
		{0o400, true, ""},
		{0o440, true, ""},
		{0o640, true, ""},
		{0o640, false, "group 7 can access it, and this process is not in that group"},
		{0o660, true, "its group can modify it"},
		{0o620, false, "its group can modify it"},
		{0o644, true, "all users can access it"},
		{0o602, true, "all users can access it"},
	} {
		err := checkSecretMode("/s", c.mode, 7, c.ownGroup)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want+": run chmod 600 /s") {
			t.Errorf("mode %04o, own group %v: got %v, want %q", c.mode, c.ownGroup, err, c.want)
		}
	}
}

func TestInGroup(t *testing.T) {
	t.Parallel()
	groups, _ := os.Getgroups()
	groups = append(groups, os.Getegid())
	for _, gid := range groups {
		if !inGroup(gid) {
			t.Errorf("group %d of this process is not recognized", gid)
		}
	}
	if other := slices.Max(groups) + 1; inGroup(other) {
		t.Errorf("group %d is accepted, but the process has only %v", other, groups)
	}
}
