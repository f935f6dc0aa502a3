package gateway

import (
	"encoding/json"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/document"
	"github.com/coordd/coordd/internal/hold"
)

// jobFields are the parameters of a job's lock. jobParams are the remaining job parameters.
var (
	jobFields = []string{"ttl", "wait", "owner", "delay", "max_hold", "metadata"}
	jobParams = map[string]kind{"key": {}, "per": {duration: true}, "cron": {}, "timezone": {}, "time": {timestamp: true}, "keep_place": {flag: true}}
)

// Example job responses for the OpenAPI description. A completed job has the mark field; a job that
// must still run has the lock's fields.
var (
	jobBegun = object{"state": "", "name": "", "key": "", "fence": "", "token": "", "expires_in": "", "warning": "", "mark": new(coorddv1.Mark)}
	jobDone  = object{"state": "", "name": "", "key": "", "mark": new(coorddv1.Mark)}
)

// job extracts the parameters that identify a job.
func (c *call) job() (*coorddv1.LockOnceRequest, error) {
	own := params{}
	for _, name := range []string{"key", "per", "cron", "timezone", "time", "keep"} {
		if value, ok := c.params[name]; ok {
			own[name] = value
			delete(c.params, name)
		}
	}
	job := new(coorddv1.LockOnceRequest)
	return job, own.into(job)
}

func (c *call) jobSpec() (hold.Spec, error) {
	job, err := c.job()
	if err != nil {
		return hold.Spec{}, err
	}
	spec, err := c.acquireSpec()
	spec.Job = job
	return spec, err
}

// beginJob acquires the lock for a job, unless the job is done.
func beginJob(c *call) error {
	spec, err := c.jobSpec()
	if err != nil {
		return err
	}
	return c.run(spec, c.respondJob)
}

// finishJob marks the token's job as done and releases its lock. It is idempotent.
func finishJob(c *call) error {
	t, err := c.readToken()
	if err != nil {
		return err
	}
	job, err := c.job()
	if err != nil {
		return err
	}
	return c.run(hold.Spec{Op: hold.Finish, Token: t, Job: job, ForgetNonce: c.releasedNonce()}, c.respondJob)
}

// abandonJob releases a job's lock without a completion record, or cancels the queued lock request.
func abandonJob(c *call) error { return c.release(c.jobSpec) }

func (c *call) respondJob(r *hold.Result) error {
	response := object{"state": "DONE", "name": c.name(), "key": r.JobKey}
	if r.Warning != "" {
		response["warning"] = r.Warning
	}
	if !r.JobDone {
		response["state"], response["fence"], response["token"], response["expires_in"] = "RUN", fenceOf(r), c.tokenText(r.Token), expiresIn(r)
		body, err := json.Marshal(response)
		if err != nil {
			return err
		}
		return c.respondGrant(body)
	}
	if r.Mark != nil {
		mark, err := document.From(r.Mark)
		if err != nil {
			return err
		}
		response["mark"] = json.RawMessage(mark)
	}
	return c.respond(response)
}
