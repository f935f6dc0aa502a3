package main

import "testing"

// history lists builds from oldest to newest, with VERSION at 0.3.0.
var history = []struct {
	describe string
	commits  int
	want     string
}{
	{"dev", 0, "0.3.0~dev.0.gdev"},
	{"fedcba9", 9, "0.3.0~dev.9.gfedcba9"},
	{"fedcba9-dirty", 9, "0.3.0~dev.9.gfedcba9.dirty"},
	{"0123456", 10, "0.3.0~dev.10.g0123456"},
	{"my_build/1-", 11, "0.3.0~dev.11.gmy.build.1"},
	{"v0.3.0-rc.2", 12, "0.3.0~rc.2"},
	{"v0.3.0-rc.2-3-gabcdef0", 15, "0.3.0~rc.2+3.gabcdef0"},
	{"v0.3.0-rc.10", 16, "0.3.0~rc.10"},
	{"v0.3.0", 17, "0.3.0"},
	{"v0.3.0-dirty", 17, "0.3.0+0.dirty"},
	{"v0.3.0-1-gfedcba9", 18, "0.3.0+1.gfedcba9"},
	{"v0.3.0-9-gfedcba9", 26, "0.3.0+9.gfedcba9"},
	{"v0.3.0-9-gfedcba9-dirty", 26, "0.3.0+9.gfedcba9.dirty"},
	{"v0.3.0-10-g0123456", 27, "0.3.0+10.g0123456"},
	{"v0.3.1-rc.1", 28, "0.3.1~rc.1"},
	{"0.3.1", 29, "0.3.1"},
	{"v0.10.0", 30, "0.10.0"},
}

func TestPackageVersion(t *testing.T) {
	t.Parallel()
	for _, build := range history {
		for _, next := range []string{"0.3.0", "0.3.0-rc.1"} {
			if got := packageVersion(build.describe, next, build.commits); got != build.want {
				t.Errorf("%s before %s: got %s, want %s", build.describe, next, got, build.want)
			}
		}
	}
}
