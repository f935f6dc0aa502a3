package verb

// AccessProbe is a request body that tests whether the sender can reach a verb. The leader responds
// without an audit record. The body is malformed, so releases up to 0.5.0 execute nothing either.
const AccessProbe = "{access probe"
