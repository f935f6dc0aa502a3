package gateway

import (
	"encoding/json"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/gateway/hold"
	"github.com/coordd/coordd/internal/gateway/rolling"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/version"
)

// jobFields are the parameters of a job's lock. jobParams are the remaining job parameters.
var (
	jobFields = []string{"ttl", "wait", "owner", "delay", "max_hold", "metadata"}
	jobParams = map[string]kind{
		"key":        {},
		"per":        {duration: true},
		"cron":       {},
		"timezone":   {},
		"time":       {timestamp: true},
		"by_time":    {flag: true},
		"elapsed":    {duration: true},
		"keep":       {duration: true},
		"keep_place": {flag: true},
	}
)

// Example job responses for the OpenAPI description. A completed job has the mark field; a job that
// must still run has the lock's fields.
var (
	jobBegun = object{
		"state":        "",
		"name":         "",
		"key":          "",
		"first_key":    "",
		"scheduled_at": "",
		"fence":        "",
		"token":        "",
		"expires_in":   "",
		"warning":      "",
		"mark":         new(coorddv1.Mark),
	}
	jobDone = object{"state": "", "name": "", "key": "", "scheduled_at": "", "mark": new(coorddv1.Mark)}
)

// job extracts the parameters that identify a job.
func (c *call) job() (*coorddv1.LockOnceRequest, error) {
	own := params{}
	for _, name := range []string{"key", "per", "cron", "timezone", "time", "by_time", "keep", "elapsed"} {
		if value, ok := c.params[name]; ok {
			own[name] = value
			delete(c.params, name)
		}
	}
	job := new(coorddv1.LockOnceRequest)
	if err := own.into(job); err != nil {
		return nil, err
	}
	if elapsed := job.GetElapsed().AsDuration(); elapsed < 0 {
		return nil, badRequest("invalid elapsed %v: must not be negative", elapsed)
	}
	return job, nil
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
	if c.g.noQuorum() && !spec.WaitsThroughOutage() {
		return errNoQuorum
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

// failJob records why the token's job failed, and releases its lock. The request is idempotent.
func failJob(c *call) error {
	t, err := c.readToken()
	if err != nil {
		return err
	}
	failure := new(coorddv1.LockFailRequest)
	if err := c.params.into(failure); err != nil {
		return err
	}
	spec := hold.Spec{Op: hold.Release, Token: t, Failure: failure, ForgetNonce: c.releasedNonce()}
	return c.run(spec, c.respondReleased)
}

// unmark is like command, but rejects by_time if the cluster does not support that field yet.
func unmark(c *call) error {
	in, name, err := c.message()
	if err != nil {
		return err
	}
	if in.(*coorddv1.LockUnmarkRequest).GetByTime() && c.g.cfg.VersionLimit() < version.V040 {
		if err := rolling.RequireUnmarkByTime(c.ctx, c.operator(), name); err != nil {
			return err
		}
	}
	return command(c)
}

// abandonJob releases a job's lock without a mark, or cancels the queued lock request.
func abandonJob(c *call) error { return c.release(c.jobSpec) }

func (c *call) respondJob(r *hold.Result) error {
	response := object{"state": "DONE", "name": c.name(), "key": r.JobKey}
	if r.Warning != "" {
		response["warning"] = r.Warning
	}
	if r.FirstKey != "" {
		response["first_key"] = r.FirstKey
	}
	if r.ScheduledAt != nil {
		response["scheduled_at"] = r.ScheduledAt.AsTime().Format(time.RFC3339)
	}
	if !r.JobDone {
		response["state"] = "RUN"
		response["fence"] = fenceOf(r)
		response["token"] = c.tokenText(r.Token)
		response["expires_in"] = expiresIn(r)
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
