//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// expectCode returns an error unless the operation failed with the code.
func expectCode(operation string, err error, code string) error {
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Code != code {
		return fmt.Errorf("%s returned %v, want %s", operation, err, code)
	}
	return nil
}

// jobRecords fails and completes the runs of a job, and forgets another job, which writes commands
// of version 9.
type jobRecords struct {
	client   *client.Client
	runs     int
	attempts []client.JobAttempt // newest first
}

const (
	recordedJob      = "recorded-job"
	forgottenJob     = "forgotten-job"
	recordedOwner    = "recorded-runner"
	recordedAttempts = 10 // the length of a job's history
)

// reportedFailure is an error with the details that a job's record stores.
type reportedFailure struct{}

func (reportedFailure) Error() string         { return "the job failed on purpose" }
func (reportedFailure) FailureReason() string { return "on purpose" }
func (reportedFailure) ExitCode() int         { return failureCode }

func newJobRecords(ctx context.Context, u *upgrade) feature {
	f := &jobRecords{client: u.connectFeature(ctx, recordedOwner)}
	testenv.Must(u.t, f.operate(ctx))
	return f
}

func (f *jobRecords) operate(ctx context.Context) error {
	f.runs++
	due := time.Date(2026, time.January, f.runs, 2, 0, 0, 0, time.UTC).Format(time.RFC3339)
	key := due + "/cron/24h"
	if err := f.failAndComplete(ctx, key); err != nil {
		return err
	}
	_, err := f.client.Once(ctx, recordedJob, due+"/cron/12h", func(context.Context, *client.Lock) error {
		return fmt.Errorf("the run of %s was repeated under an edited schedule", due)
	}, client.ByTime(true))
	if err != nil {
		return err
	}
	if _, err := f.client.Once(ctx, forgottenJob, key, func(context.Context, *client.Lock) error { return nil }); err != nil {
		return err
	}
	if found, err := f.client.ForgetJob(ctx, forgottenJob); err != nil || !found {
		return fmt.Errorf("ForgetJob returned %t and %v, want true", found, err)
	}
	return nil
}

// failAndComplete makes two attempts at a run, of which the first fails.
func (f *jobRecords) failAndComplete(ctx context.Context, key string) error {
	var failure reportedFailure
	for _, attempt := range []client.JobAttempt{
		{Outcome: client.AttemptFailed, ExitCode: new(failure.ExitCode()), Reason: failure.FailureReason()},
		{Outcome: client.AttemptOK},
	} {
		job, err := f.client.BeginJob(ctx, recordedJob, key, client.ByTime(true))
		if err != nil {
			return fmt.Errorf("begin run %s: %w", key, err)
		}
		if attempt.Outcome == client.AttemptFailed {
			err = job.Fail(ctx, failure)
		} else {
			err = job.Done(ctx)
		}
		if err != nil {
			return fmt.Errorf("end run %s as %s: %w", key, attempt.Outcome, err)
		}
		attempt.Key = key
		attempt.Owner = recordedOwner
		attempt.Fence = job.Fence()
		f.attempts = append([]client.JobAttempt{attempt}, f.attempts[:min(len(f.attempts), recordedAttempts-1)]...)
	}
	return nil
}

// verify checks the history of both jobs.
func (f *jobRecords) verify(ctx context.Context, c *cluster) error {
	reader, err := c.connectApp(ctx)
	if err != nil {
		return err
	}
	defer reader.Close()
	for name, want := range map[string][]client.JobAttempt{recordedJob: f.attempts, forgottenJob: nil} {
		info, err := reader.JobInfo(ctx, name)
		if err != nil {
			return err
		}
		varying := cmpopts.IgnoreFields(client.JobAttempt{}, "EndedAt", "Duration")
		if diff := cmp.Diff(want, info.Attempts, varying, cmpopts.EquateEmpty()); diff != "" {
			return fmt.Errorf("JobInfo(%s) returned other attempts (-want +got):\n%s", name, diff)
		}
	}
	return nil
}

// shardRecords keeps one worker running throughout the test. Each operation creates and forgets the
// record of another group, which writes commands of version 10.
type shardRecords struct {
	client *client.Client
	fences map[int]uint64 // with which the lasting worker first acquired each shard
}

const (
	lastingGroup   = "lasting"
	forgottenGroup = "forgotten"
	recordedWorker = "recorded-worker"
	recordedShards = 4
)

func newShardRecords(ctx context.Context, u *upgrade) feature {
	f := &shardRecords{client: u.connectFeature(ctx, recordedWorker)}
	stop := f.startWorker(lastingGroup)
	u.stoppers = append(u.stoppers, func() { testenv.Must(u.t, stop()) })
	info, err := f.await(ctx, lastingGroup, checkRecordedGroup)
	testenv.Must(u.t, err)
	f.fences = shardFences(info)
	return f
}

// startWorker runs a worker until the first call of stop, or until the client is closed.
func (f *shardRecords) startWorker(group string) (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan error, 1)
	shards := f.client.Shards(group, recordedShards, client.ShardWorker(recordedWorker), client.ShardCap(recordedShards))
	go func() {
		result <- shards.Run(ctx, func(ctx context.Context, _ int, _ *client.Lock) error {
			<-ctx.Done()
			return ctx.Err()
		})
	}()
	return sync.OnceValue(func() error {
		cancel()
		if err := <-result; !errors.Is(err, context.Canceled) {
			return fmt.Errorf("Run of group %s returned %v, want %v", group, err, context.Canceled)
		}
		return nil
	})
}

// await polls a group until check accepts the group.
func (f *shardRecords) await(
	ctx context.Context, group string, check func(client.ShardsInfo) error,
) (info client.ShardsInfo, err error) {
	err = testenv.Poll("the worker of group "+group, func() error {
		if info, err = f.client.ShardsInfo(context.WithoutCancel(ctx), group); err != nil {
			return err
		}
		return check(info)
	})
	return info, err
}

// checkReported checks that the group's record has its count and its worker.
func checkReported(info client.ShardsInfo) error {
	if info.RecordedCount != recordedShards || len(info.Reports) != 1 || info.Reports[0].Crashed {
		return fmt.Errorf("ShardsInfo returned %+v, want %d recorded shards and one report without a crash",
			info, recordedShards)
	}
	return nil
}

// checkRecordedGroup also checks that the worker owns every shard.
func checkRecordedGroup(info client.ShardsInfo) error {
	if owned := len(shardFences(info)); owned != recordedShards {
		return fmt.Errorf("ShardsInfo returned %d owned shards, want %d", owned, recordedShards)
	}
	return checkReported(info)
}

// shardFences returns the fencing token of each owned shard.
func shardFences(info client.ShardsInfo) map[int]uint64 {
	fences := map[int]uint64{}
	for _, s := range info.Shards {
		if s.Owner != "" {
			fences[s.Shard] = s.Fence
		}
	}
	return fences
}

func (f *shardRecords) operate(ctx context.Context) error {
	stop := f.startWorker(forgottenGroup)
	_, err := f.await(ctx, forgottenGroup, checkReported)
	if err := errors.Join(err, stop()); err != nil {
		return err
	}
	if found, err := f.client.ForgetShards(ctx, forgottenGroup); err != nil || !found {
		return fmt.Errorf("ForgetShards returned %t and %v, want true", found, err)
	}
	return nil
}

// verify checks that the lasting worker has never lost a shard, and that only its group has a record.
func (f *shardRecords) verify(ctx context.Context, c *cluster) error {
	reader, err := c.connectApp(ctx)
	if err != nil {
		return err
	}
	defer reader.Close()
	info, err := reader.ShardsInfo(ctx, lastingGroup)
	if err != nil {
		return err
	}
	if got := shardFences(info); !maps.Equal(got, f.fences) {
		return fmt.Errorf("ShardsInfo returned the fencing tokens %v, want %v", got, f.fences)
	}
	for group, err := range reader.ListShards(ctx, forgottenGroup) {
		return fmt.Errorf("ListShards returned %+v and %v, want no forgotten group", group, err)
	}
	_, err = reader.ForgetShards(ctx, lastingGroup)
	return errors.Join(checkRecordedGroup(info), expectCode("ForgetShards with a worker", err, coorddv1.CodeLocked))
}
