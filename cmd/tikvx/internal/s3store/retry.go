package s3store

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"
)

// This file retries requests. The SDK's own retries are off: they share one deadline, and do not cover a response's
// body or expired credentials.

// RetryTime is how long a request is retried after its first failure, once any request of the store has succeeded.
const RetryTime = 5 * time.Minute

const (
	minBackoff = 250 * time.Millisecond
	maxBackoff = 5 * time.Second
	// reportEvery is the minimum time between two calls of OnRetry.
	reportEvery = 30 * time.Second
)

// clock is the time of the backoff.
type clock struct {
	now   func() time.Time
	after func(time.Duration) <-chan time.Time
}

// retrier is the retry state of one request.
type retrier struct {
	store *Store
	// op names the request.
	op                  string
	began, failingSince time.Time
	failures            int
	backoff             time.Duration
	// isRenewed is set once the service has rejected the request's credentials, and hasExpired once they have expired.
	isRenewed, hasExpired bool
}

func (s *Store) newRetrier(op string) retrier {
	return retrier{store: s, op: op, began: s.clock.now()}
}

// request is [retrier.do] with a timeout for each attempt.
func (s *Store) request(ctx context.Context, op string, timeout time.Duration, send func(context.Context) error) error {
	r := s.newRetrier(op)
	return r.do(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return send(ctx)
	})
}

// do calls attempt until it succeeds or must not be retried. It returns the last error in a short form.
func (r *retrier) do(ctx context.Context, attempt func() error) error {
	if r.store.endpointErr != nil {
		return r.store.endpointErr
	}
	if err := r.store.outage.Load(); err != nil {
		return *err
	}
	for {
		err := attempt()
		if err == nil {
			r.store.hasSucceeded.Store(true)
			return nil
		}
		if err := r.backOff(ctx, err); err != nil {
			return err
		}
	}
}

// backOff waits for the attempt that follows a failure. If there is none, it returns the request's error.
func (r *retrier) backOff(ctx context.Context, cause error) error {
	s, kind, err := r.store, classify(cause), shorten(r.op, cause)
	if ctx.Err() != nil {
		return err
	}
	r.hasExpired = r.hasExpired || kind == expired
	if kind == denied || kind == mismatched || kind == expired {
		s.credentials.invalidate()
		if !r.isRenewed {
			r.isRenewed = true
			return nil
		}
	}
	if r.failures == 0 {
		r.failingSince = s.clock.now()
	}
	r.failures++
	switch {
	case kind == permanent || kind == denied || kind == mismatched && !r.hasExpired:
		return err
	case isExpiredToken(err) && s.credentials.areFixed():
		return fmt.Errorf("%w; AWS_SESSION_TOKEN has expired, so start the command again with new credentials", err)
	case s.FailsFast:
		if r.failures >= s.firstAttempts || !r.mayRetryFirst(kind) {
			s.outage.Store(&err)
			return err
		}
	case !s.hasSucceeded.Load():
		if !r.mayRetryFirst(kind) {
			return err
		}
	case s.clock.now().Sub(r.failingSince) >= RetryTime:
		return fmt.Errorf("%w; retried for %v", err, RetryTime)
	default:
		s.reportRetry(err)
	}
	r.backoff = min(max(2*r.backoff, minBackoff), maxBackoff)
	select {
	case <-s.clock.after(r.backoff - rand.N(r.backoff/2)):
		return nil
	case <-ctx.Done():
		return err
	}
}

// mayRetryFirst reports whether to retry while no request has succeeded, so that the cause may be a wrong setting.
func (r *retrier) mayRetryFirst(kind failureKind) bool {
	s := r.store
	return s.clock.now().Sub(r.began) < s.timeout &&
		(kind == throttled || kind == transient && r.failures < s.firstAttempts)
}

// reportRetry calls OnRetry, unless it has done so recently.
func (s *Store) reportRetry(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := s.clock.now(); s.OnRetry != nil && !now.Before(s.quietUntil) {
		s.quietUntil = now.Add(reportEvery)
		s.OnRetry(err)
	}
}
