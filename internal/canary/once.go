package canary

// The guards of jobs that are done once.
const (
	JobMarkedOnce         Guard = "job-marked-once"
	JobMarkedWithRelease  Guard = "job-marked-with-release"
	JobReleasedWithMark   Guard = "job-released-with-mark"
	JobNeedsOwnHold       Guard = "job-needs-own-hold"
	JobNeedsLiveHold      Guard = "job-needs-live-hold"
	JobNeedsExclusiveHold Guard = "job-needs-exclusive-hold"
	JobNeedsLastEntry     Guard = "job-needs-last-entry"
	JobRefusedBeforeWork  Guard = "job-refused-before-work"
	JobMarkExpires        Guard = "job-mark-expires"
	JobMarkLasts          Guard = "job-mark-lasts"
	JobUnmarkedAlone      Guard = "job-unmarked-alone"
	JobMarkInSnapshot     Guard = "job-mark-in-snapshot"
	JobMarksCopied        Guard = "job-marks-copied"
	JobNeedsVersion       Guard = "job-needs-version"
)

var onceGuards = []Info{
	{JobMarkedOnce, "once, done", "a second done replaces the mark of a key"},
	{JobMarkedWithRelease, "once, done", "the next holder finds no mark, and does the job again"},
	{JobReleasedWithMark, "once, done", "the lock of a job that is done stays held"},
	{JobNeedsOwnHold, "once, who may mark", "whoever knows a fence marks a job that another is still at"},
	{JobNeedsLiveHold, "once, who may mark", "a holder that has lost its lock begins a job, or marks it"},
	{JobNeedsExclusiveHold, "once, who may mark", "the holders of a shared lock do a job side by side"},
	{JobNeedsLastEntry, "once, who may mark", "a done frees a lock that its holder has entered once more"},
	{JobRefusedBeforeWork, "once, the look under the lock", "a job begins that can never be marked"},
	{JobMarkExpires, "once, the end of a mark", "marks stay for good, until their quota stops all jobs"},
	{JobMarkLasts, "once, the end of a mark", "a mark ends at the time of an earlier one that was deleted"},
	{JobUnmarkedAlone, "once, the end of a mark", "with a mark go those whose keys begin with its key"},
	{JobMarkInSnapshot, "once, snapshots", "a node that starts from a snapshot lets all jobs run again"},
	{JobMarksCopied, "once, snapshots", "a snapshot has the marks of a later index than its own"},
	{JobNeedsVersion, "once, rolling upgrade", "a done reaches members that cannot apply it"},
}
