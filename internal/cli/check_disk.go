package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/daemon"
)

// Winning an election requires two sequential fsyncs: the candidate's term, then each voter's vote.
// If the fsyncs consume much of the minimum election timeout, another candidate starts campaigning
// and the election fails.
const (
	syncsOK   = 10 // warn above 1/syncsOK of the minimum election timeout
	syncsFail = 4  // fail above 1/syncsFail of the minimum election timeout
)

// Free-space thresholds. A node needs space for its log under load, its snapshots, and a reserve.
// It rejects writes when free space drops below the reserve.
const (
	spaceWarn = 1 << 30
	spaceFail = 128 << 20
)

// diskReport is the JSON output of `check disk`.
type diskReport struct {
	checkReport
	Dir        string `json:"dir"`
	FileSystem string `json:"file_system"`
	FreeBytes  uint64 `json:"free_bytes,string"`
	Writes     int    `json:"writes"`
	P50        int64  `json:"p50_us"`
	P99        int64  `json:"p99_us"`
	Max        int64  `json:"max_us"`
	// The election timeout used for the check, and the recommended timeouts.
	TimeoutMin      string `json:"election_timeout_min"`
	AdvisedMin      string `json:"advised_election_timeout_min"`
	AdvisedMax      string `json:"advised_election_timeout_max"`
	p50, p99, worst time.Duration
}

func checkDiskCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "disk [DIR]",
		Short: "Check that a disk is fast enough for the election timeout",
		Long: "Measure fsync latency in DIR with small writes like those of a node's log, and\n" +
			"check the file system type and free space.\n\n" +
			"An election needs two sequential fsyncs. The check therefore warns if the p99\n" +
			"latency exceeds a tenth of the minimum election timeout, and fails with exit\n" +
			"code 1 if it exceeds a quarter.\n\n" +
			"DIR should be the node's data directory or another directory on the same disk.\n" +
			"It defaults to the data-dir setting in the environment or the --config file,\n" +
			"or to the current directory if data-dir is not set.\n\n" +
			"The check requires 48 MiB of free space, writes at most about 40 MiB, and leaves\n" +
			"no files behind. If a node is using the disk, the check competes with it for\n" +
			"I/O, which affects the results and slows the node slightly.",
		Example: "  coordd check disk /var/lib/coordd\n\n" +
			"  # Run a longer measurement with a custom election timeout\n" +
			"  coordd check disk --election-timeout-min 1s --duration 30s -o json",
		Args: atMost(1), Annotations: map[string]string{annotationNodeFile: "serve"},
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return nil, cobra.ShellCompDirectiveFilterDirs
		},
	}
	f := cmd.Flags()
	timeoutMin := f.Duration("election-timeout-min", 150*time.Millisecond, "minimum election timeout of the nodes")
	duration := f.Duration("duration", 3*time.Second, "maximum duration of the measurement")
	format := outputFlag(cmd, f)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		given, err := nodeSettings(cmd)
		if err != nil {
			return err
		}
		if !f.Changed("election-timeout-min") {
			*timeoutMin = given.ElectionTimeoutMin
		}
		dir := orDefault(given.DataDir, ".")
		if len(args) > 0 {
			dir = args[0]
		}
		if *timeoutMin <= 0 || *duration <= 0 {
			return usagef("--election-timeout-min and --duration must be positive")
		}
		if info, err := os.Stat(dir); err != nil {
			return localFailure(fmt.Errorf("%w; specify a directory on the data disk", err))
		} else if !info.IsDir() {
			return localFailure(fmt.Errorf("%s is not a directory; specify a directory on the data disk", dir))
		}
		r := &diskReport{Dir: dir, TimeoutMin: timeoutMin.String()}
		if err := r.measure(cmd, dir, *duration, *format); err != nil {
			return err
		}
		r.evaluate(*timeoutMin)
		if *format == outputText {
			fmt.Fprintf(cmd.OutOrStdout(), "%s (%s, %s free): %d writes, p50 %v, p99 %v, max %v\n\n",
				dir, orDefault(r.FileSystem, "unknown file system"), bytesText(r.FreeBytes), r.Writes, r.p50,
				r.p99, r.worst)
		}
		return r.print(cmd, *format, r)
	}
	return cmd
}

func orDefault(s, fallback string) string {
	if s == "" {
		return fallback
	}
	return s
}

// measure records the file system's type and free space, and samples fsync latency for up to d.
func (r *diskReport) measure(cmd *cobra.Command, dir string, d time.Duration, format outputFormat) error {
	free, err := files.FreeBytes(dir)
	if err != nil {
		return fmt.Errorf("failed to get the free space of %s: %w", dir, err)
	}
	r.FileSystem = fileSystemOf(dir)
	r.FreeBytes = free
	if err := checkProbeSpace(dir, r.FreeBytes); err != nil {
		return err
	}
	begin, latencies := time.Now(), make([]time.Duration, 0, daemon.ProbeWrites)
	bar := newProgress(cmd, format)
	err = daemon.ProbeDisk(cmd.Context(), dir, d, func(t time.Duration) {
		latencies = append(latencies, t)
		bar.show("writing", max(float64(time.Since(begin))/float64(d), float64(len(latencies))/daemon.ProbeWrites),
			fmt.Sprintf("%d writes", len(latencies)))
	})
	bar.end()
	if err == nil {
		err = cmd.Context().Err() // discard an interrupted measurement
	}
	if err != nil {
		return localFailure(err)
	}
	slices.Sort(latencies)
	r.Writes = len(latencies)
	r.p50 = latencies[len(latencies)/2]
	r.p99 = latencies[len(latencies)*99/100]
	r.worst = latencies[len(latencies)-1]
	r.P50 = r.p50.Microseconds()
	r.P99 = r.p99.Microseconds()
	r.Max = r.worst.Microseconds()
	for _, t := range []*time.Duration{&r.p50, &r.p99, &r.worst} {
		*t = t.Round(10 * time.Microsecond)
	}
	return nil
}

// checkProbeSpace returns an error if the probe could exhaust the space that a running node needs.
func checkProbeSpace(dir string, free uint64) error {
	if free >= daemon.ProbeSpace {
		return nil
	}
	return localFailure(fmt.Errorf(
		"%s has only %s free: the measurement could cause a node on this disk to reject writes; free up space first",
		dir, bytesText(free)))
}

// evaluate adds the checks for fsync latency, free space and file system type.
func (r *diskReport) evaluate(timeout time.Duration) {
	advised := advisedTimeout(r.p99, r.worst)
	r.AdvisedMin = advised.String()
	r.AdvisedMax = (2 * advised).String()
	advice := fmt.Sprintf("set --election-timeout-min %v --election-timeout-max %v on all members, "+
		"or use a faster disk", advised, 2*advised)
	summary := fmt.Sprintf("p99 %v, election timeout %v", r.p99, timeout)
	switch {
	case r.p99 > timeout/syncsFail:
		r.add("sync", checkFail, summary+": expect failed elections and unnecessary leader changes", advice)
	case r.p99 > timeout/syncsOK:
		r.add("sync", checkWarn, summary+": more than a tenth of the timeout", advice)
	case r.worst > timeout/2:
		r.add("sync", checkWarn, fmt.Sprintf("p99 is acceptable, but the slowest write took %v, "+
			"with an election timeout of %v", r.worst, timeout), advice)
	default:
		r.add("sync", checkOK, summary, "")
	}
	switch {
	case r.FreeBytes < spaceFail:
		r.add("space", checkFail, bytesText(r.FreeBytes)+" free",
			"a node needs at least "+bytesText(spaceFail)+", and rejects writes before the disk is full")
	case r.FreeBytes < spaceWarn:
		r.add("space", checkWarn, bytesText(r.FreeBytes)+" free",
			"the log and snapshots grow with the stored state; "+bytesText(spaceWarn)+" or more is recommended")
	default:
		r.add("space", checkOK, bytesText(r.FreeBytes)+" free", "")
	}
	switch fs := r.FileSystem; {
	case fs == "tmpfs" || fs == "ramfs":
		r.add("file-system", checkWarn, fs+" is in memory: data is lost on reboot",
			"store the data on a persistent disk")
	case fs == "overlay":
		r.add("file-system", checkWarn, "overlay is the container's writable layer: "+
			"data is lost when the container is removed", "store the data on a volume")
	case strings.HasPrefix(fs, "nfs") || fs == "cifs" || fs == "smb3" || strings.HasPrefix(fs, "fuse"):
		r.add("file-system", checkWarn, fs+" depends on an external service for writes and for the data directory lock",
			"store the data on a local disk")
	default:
		r.add("file-system", checkOK, fs, "")
	}
}

// advisedTimeout returns the recommended minimum election timeout for the given latencies. The
// result is rounded up to a multiple of 50 ms and is never below the default.
func advisedTimeout(p99, worst time.Duration) time.Duration {
	const step = 50 * time.Millisecond
	need := max(syncsOK*p99, 2*worst, 3*step)
	return (need + step - 1) / step * step
}

// fileSystemOf returns the type of the file system that contains dir, or "" if unknown.
func fileSystemOf(dir string) (kind string) {
	dir, err := filepath.Abs(dir)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	mounts, readErr := os.ReadFile("/proc/self/mountinfo")
	if err != nil || readErr != nil {
		return ""
	}
	longest := -1
	for line := range strings.Lines(string(mounts)) {
		// 36 35 98:0 /root /mount/point options - type source options
		before, after, ok := strings.Cut(line, " - ")
		fields, rest := strings.Fields(before), strings.Fields(after)
		if !ok || len(fields) < 5 || len(rest) == 0 {
			continue
		}
		at := strings.ReplaceAll(fields[4], `\040`, " ")
		// A later mount at the same mount point hides the earlier one.
		if isUnderDir(dir, at) && len(at) >= longest {
			longest, kind = len(at), rest[0]
		}
	}
	return kind
}

func isUnderDir(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/")
}
