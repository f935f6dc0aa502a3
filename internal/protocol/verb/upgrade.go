package verb

// UntilFinished ends each message about a feature that exceeds the cluster's version limit.
const UntilFinished = "until all cluster members are upgraded and an operator runs `coordd upgrade finish`"

// AnnouncedTo returns the value of [VersionHeader] that a *client.Operator currently knows, or 0.
// Package client sets the function, which keeps it out of the public API.
var AnnouncedTo func(operator any) uint32
