package files

import "testing"

func TestMountMissingIsReported(t *testing.T) {
	t.Parallel()
	wanted := fstabMountPoints("# a table\nUUID=1 / ext4 defaults 0 1\nUUID=2 none swap sw 0 0\nUUID=3 /data\\040disk/ ext4 nofail 0 2\nUUID=4 /srv/db ext4\n")
	info := "22 1 8:1 / / rw - ext4 /dev/a rw\n23 22 8:2 / /srv/db rw - ext4 /dev/b rw\n"
	for dir, want := range map[string]string{"/data disk/n1": "/data disk", "/data disk": "/data disk", "/data disk2": "", "/srv/db/n1": "", "/srv": "", "/": ""} {
		if got := missingMount(dir, wanted, mountedIn(info)); got != want {
			t.Errorf("%s: %q, want %q", dir, got, want)
		}
	}
	if got := missingMount("/data disk/sub/n1", wanted, mountedIn(info+"24 22 8:3 / /data\\040disk/sub rw - ext4 /dev/c rw\n")); got != "" {
		t.Errorf("a disk mounted at a deeper path: %q", got)
	}
}

func TestSandboxDoesNotHideMissingMount(t *testing.T) {
	t.Parallel()
	const root = "22 1 8:1 /@ / ro - btrfs /dev/a rw,subvol=/@\n"
	const sandbox = "23 22 8:1 /@/srv /srv rw - btrfs /dev/a rw,subvol=/@\n"
	disk := unitMountPoints("[Mount]\nWhat=/dev/b\nWhere = /srv/\n")
	for _, c := range []struct {
		name       string
		wanted     []string
		info, want string
	}{
		{"sandbox at the mount point", disk, sandbox, "/srv"},
		{"sandbox below the mount point", disk, "23 22 8:1 /@/srv/n1 /srv/n1 rw - btrfs /dev/a rw,subvol=/@\n", "/srv"},
		{"sandbox on the disk", disk, "23 22 8:2 / /srv ro - ext4 /dev/b rw\n24 23 8:2 / /srv rw - ext4 /dev/b rw\n", ""},
		{"subvolume", disk, "23 22 8:1 /@/srv /srv rw - btrfs /dev/a rw,subvol=/@/srv\n", ""},
		{"another directory", disk, "23 22 8:1 /@/data /srv rw - btrfs /dev/a rw,subvol=/@\n", ""},
		{"bound onto itself in fstab", fstabMountPoints("/srv /srv none bind,noexec\n"), sandbox, ""},
		{"bound onto itself by a unit", unitMountPoints("What=/srv\nWhere=/srv\n"), sandbox, ""},
	} {
		if got := missingMount("/srv/n1", c.wanted, mountedIn(root+c.info)); got != c.want {
			t.Errorf("%s: got missing mount %q, want %q", c.name, got, c.want)
		}
	}
}
