package verb

// JobError adds a job's resolved key to an error of the Go client, for the CLI's messages.
type JobError struct {
	Key string
	Err error
}

func (e *JobError) Error() string { return e.Err.Error() }

func (e *JobError) Unwrap() error { return e.Err }
