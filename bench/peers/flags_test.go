package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
)

func TestFlagsRejectInvalidValues(t *testing.T) {
	for args, want := range map[string]string{
		"-systems consul":                   `unknown system "consul"`,
		"-systems coordd@":                  "@ must be followed by a commit",
		"-systems etcd,etcd":                "listed twice",
		"-cells lock":                       "must be WORKLOAD/COUNT",
		"-cells lok/1":                      "the workload must be one of",
		"-cells lock/0":                     "at least 1",
		"-cells lock/many":                  "at least 1",
		"-cells handover/1":                 "at least 2",
		"-cells frozen-leader/2":            "at least 3",
		"-systems coordd -cells maxhold/8":  "applies to none",
		"-cells run/-1":                     "at least 0",
		"-cells lock/1+disk=10":             "disk must be a positive duration",
		"-cells lock/1+rtt=-1ms":            "rtt must be a positive duration",
		"-cells lock/1+loss=5":              `unknown condition "loss=5"`,
		"-cells lock/1+secure=no":           `unknown condition "secure=no"`,
		"-cells lock/1+secure+secure":       "secure is set twice",
		"-systems redis -cells id/1+secure": "applies to none",
		"-cells lock/1+rtt=1ms+rtt=2ms":     "rtt is set twice",
		"-systems etcd -cells unawaited/1":  "applies to none",
		"-systems floor -cells sigkill/16":  "applies to none",
		"-systems redis -cells id/1+rtt=1s": "applies to none",
		"-dur 0":                            "-dur 0s: must be positive",
		"-losses 0":                         "-losses 0: must be positive",
		"-runs -1":                          "must not be negative",
		"-soak 10s":                         "at least 1m",
		"-port-offset 5000":                 "at most 4500",
		"-keep -cells lock/1,sigkill/16":    "-keep needs throughput cells",
		"-systems etcd -cells java/1":       "applies to none",
		"lock/1":                            "unexpected argument",
	} {
		if _, err := parseFlags(strings.Fields(args), io.Discard); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got error %v, want %q", args, err, want)
		}
	}
}

func TestJobsInterleaveSystemsAndEndWithMemoryCells(t *testing.T) {
	p, err := parseFlags(strings.Fields("-runs 2 -systems etcd,coordd@old -cells memory/64,sigkill/16,lock/1,run/0,id/1+rtt=2ms+disk=10ms"), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	var got, want []string
	for _, j := range p.jobs() {
		got = append(got, fmt.Sprint(j.Round, " ", j.System, " ", j.Cells))
	}
	for _, round := range []string{"1", "2"} {
		want = append(want,
			round+" etcd [lock/1 sigkill/16]", round+" coordd@old [lock/1 run/0 sigkill/16]",
			round+" etcd [id/1+disk=10ms+rtt=2ms]", round+" coordd@old [id/1+disk=10ms+rtt=2ms]")
	}
	want = append(want, "1 etcd [memory/64]", "1 coordd@old [memory/64]", "2 etcd [memory/64]", "2 coordd@old [memory/64]")
	if !slices.Equal(got, want) {
		t.Errorf("got jobs\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
