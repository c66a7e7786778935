package jobqueue

import (
	"context"
	"time"
)

const (
	// callTimeout limits one attempt to claim or finish a job. backoff is the wait between attempts.
	callTimeout = time.Second
	backoff     = 50 * time.Millisecond
)

// jobSource is the part of Queue that a worker uses.
type jobSource interface {
	Claim(ctx context.Context, worker string) (Job, bool, error)
	Finish(ctx context.Context, worker string, job Job) error
}

// Work claims and does jobs until none is left or ctx is done. It retries failed calls. Claim and Finish are safe to
// retry after an unknown outcome, so Work need not resolve the outcome. Concurrent workers must have different names. A
// worker that restarts after a crash first does the job that it had claimed.
func Work(ctx context.Context, queue jobSource, worker string, do func(Job)) error {
	for {
		var job Job
		var ok bool
		err := retry(ctx, func(ctx context.Context) (err error) {
			job, ok, err = queue.Claim(ctx, worker)
			return err
		})
		if err != nil || !ok {
			return err
		}
		do(job)
		err = retry(ctx, func(ctx context.Context) error { return queue.Finish(ctx, worker, job) })
		if err != nil {
			return err
		}
	}
}

// retry calls try until it succeeds or ctx is done.
func retry(ctx context.Context, try func(context.Context) error) error {
	for {
		attemptCtx, cancel := context.WithTimeout(ctx, callTimeout)
		err := try(attemptCtx)
		cancel()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(backoff):
		}
	}
}
