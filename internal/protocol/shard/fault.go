package shard

// Fault marks the cause of a worker's shutdown as a failure of its host. The exit counts as a crash,
// and the slot does not linger, because each restart would extend the reservation of idle shards.
type Fault struct{ Err error }

func (f Fault) Error() string { return f.Err.Error() }
func (f Fault) Unwrap() error { return f.Err }
