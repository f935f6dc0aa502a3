package client

import (
	"context"
	"fmt"
	"iter"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Mark states that one run of a job is done. See [Client.Once].
type Mark struct {
	Name, Key string
	Owner     string    // owner of the session that completed the job
	Fence     uint64    // fencing token under which the job ran
	DoneAt    time.Time // completion time on the leader's clock
	ExpiresIn time.Duration
}

func markOf(k *coorddv1.Mark) Mark {
	return Mark{
		Name:      k.GetName(),
		Key:       k.GetKey(),
		Owner:     k.GetOwner(),
		Fence:     k.GetFence(),
		DoneAt:    k.GetDoneAt().AsTime(),
		ExpiresIn: k.GetExpiresIn().AsDuration(),
	}
}

// ListMarks yields the marks of locks whose names start with prefix, sorted by name
// and key. It pages like [Client.ListLocks].
func (c *Client) ListMarks(ctx context.Context, prefix string) iter.Seq2[Mark, error] {
	return pages(func(token string) ([]*coorddv1.Mark, string, error) {
		var rep coorddv1.LockMarksReply
		req := &coorddv1.LockMarksRequest{Prefix: prefix, PageSize: listPage, PageToken: token, Cluster: c.clusterID()}
		if _, err := c.request(ctx, c.cfg, verb.LockMarks, "", req, &rep); err != nil {
			return nil, "", fmt.Errorf("failed to list marks: %w", err)
		}
		return rep.GetMarks(), rep.GetNextPageToken(), nil
	}, markOf)
}

// Unmark deletes a job's mark so that the job can run again. It reports whether the
// mark existed.
func (c *Client) Unmark(ctx context.Context, name, key string) (bool, error) {
	return c.unmark(ctx, name, &coorddv1.LockUnmarkRequest{Key: key})
}

// UnmarkByTime is like [Client.Unmark] for a job that uses [ByTime]. For a cron key, UnmarkByTime
// deletes the marks of all keys with the same scheduled time.
func (c *Client) UnmarkByTime(ctx context.Context, name, key string) (bool, error) {
	if err := c.requireJobRecords(ctx, name); err != nil {
		return false, err
	}
	return c.unmark(ctx, name, &coorddv1.LockUnmarkRequest{Key: key, ByTime: true})
}

func (c *Client) unmark(ctx context.Context, name string, req *coorddv1.LockUnmarkRequest) (bool, error) {
	if err := checkName("lock", name); err != nil {
		return false, err
	}
	var rep coorddv1.LockUnmarkReply
	if err := c.Operator().Execute(ctx, verb.LockUnmark.Name, name, req, &rep); err != nil {
		return false, fmt.Errorf("failed to delete mark of job %q of %q: %w", req.GetKey(), name, err)
	}
	return rep.GetDeleted() > 0, nil
}
