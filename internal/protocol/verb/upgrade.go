package verb

// UntilFinished ends each message about a feature that exceeds the cluster's version limit.
const UntilFinished = "until all cluster members are upgraded and an operator runs `coordd upgrade finish`"
