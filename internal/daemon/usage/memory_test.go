package usage

import (
	"testing"
	"testing/fstest"
)

func TestCgroupLimit(t *testing.T) {
	t.Parallel()
	type files map[string]string
	for _, test := range []struct {
		name, groups string
		files        files
		want         uint64
	}{
		{"no cgroups", "", nil, noLimit},
		{"unlimited", "0::/a", files{"a/memory.max": "max"}, noLimit},
		{"container", "0::/", files{"memory.max": "512"}, 512},
		{"parent", "0::/a/b", files{"a/b/memory.max": "900", "a/memory.max": "512", "c/memory.max": "1"}, 512},
		{"throttled", "0::/a", files{"a/memory.max": "900", "a/memory.high": "512"}, 512},
		{"outside the namespace", "0::/../a", files{"memory.max": "512"}, noLimit},
		{"version 1", "5:cpu:/c\n4:memory:/a:b\n0::/", files{"memory/a:b/memory.limit_in_bytes": "512"}, 512},
		{"version 1 container", "4:memory:/docker/1f", files{"memory/memory.limit_in_bytes": "512"}, 512},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(test.groups + "\n")}}
		for name, text := range test.files {
			root["sys/fs/cgroup/"+name] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		if got := cgroupLimit(root); got != test.want {
			t.Errorf("%s: cgroupLimit returned %d, want %d", test.name, got, test.want)
		}
	}
}

func TestSoftLimitFollowsOnlyARealLimit(t *testing.T) {
	for hard, want := range map[uint64]int64{256 << 20: 192 << 20, noLimit: noLimit, noLimit - 4095: noLimit} {
		if got := softLimit(hard); got != want {
			t.Errorf("softLimit(%d) = %d, want %d", hard, got, want)
		}
	}
}
