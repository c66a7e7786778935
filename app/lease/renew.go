package lease

import (
	"context"
	"errors"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

const renewalFails = "a lease cannot be renewed"

// keepRenewing renews the lease until it ends. began is the start of the acquisition.
func (l *Lease) keepRenewing(began time.Time) {
	defer close(l.renewing)
	seed, took := l.token, time.Since(began)
	for {
		// The sleep comes first: before it, this goroutine races with the holder, which may release the lease at once.
		sleep(l.ctx, l.db, jitter(renewalInterval(l.ttl), searchOf(l.db).JitterSeed(seed))-took)
		l.awaitResumption()
		if l.cause() != nil {
			return
		}
		seed, took = l.renewWithRetries(seed, took)
	}
}

// renewWithRetries repeats a renewal until it succeeds or the lease ends. It returns the new expiry and the duration of
// the successful attempt. last is the duration of the previous successful attempt.
func (l *Lease) renewWithRetries(seed ports.Timestamp, last time.Duration) (ports.Timestamp, time.Duration) {
	var failure error
	for failures, first := 1, time.Now(); l.cause() == nil; failures++ {
		began := time.Now()
		stop := l.log.Pending(l.ctx, renewalFails, failure, "token", uint64(l.token))
		expires, err := l.renew(renewalTimeout(l.ttl, began.Sub(first), last))
		stop()
		l.renewed(began, expires, err)
		if err == nil {
			l.log.Succeeded()
			return expires, time.Since(began)
		}
		failure = err
		if l.cause() == nil {
			l.log.Failed(l.ctx, renewalFails, err, "token", uint64(l.token))
		}
		sleep(l.ctx, l.db, min(backoff(failures, searchOf(l.db).JitterSeed(seed)), l.ttl/24))
		l.awaitResumption()
	}
	return 0, 0
}

// renew extends the record in one transaction, and returns the new expiry. The commit timestamp must not exceed the
// stored expiry: a late commit would revive a token that readers have seen expired.
func (l *Lease) renew(timeout time.Duration) (expires ports.Timestamp, err error) {
	defer searchOf(l.db).BeginOperation(l.ctx, "renewal")()
	ctx, cancel := context.WithTimeout(l.ctx, timeout)
	defer cancel()
	var stored ports.Timestamp
	bound := app.AlsoValidUntil(func(_ context.Context, at ports.Timestamp) (ports.Timestamp, error) {
		return stored, checkExpiry(stored, at)
	})
	err = updateRecord(ctx, l.db, func(ctx context.Context, tx *app.Txn) error {
		record, err := readRecord(ctx, tx, l.key)
		switch {
		case errors.Is(err, ErrFormat):
			return lost("its record was overwritten")
		case err != nil:
			return err
		}
		if err := checkRenewal(record, l.token, tx.StartTS()); err != nil {
			return err
		}
		stored, expires = record.Expires, later(tx.StartTS(), l.ttl)
		next := Holder{Value: l.value, Token: l.token, Expires: expires}
		return tx.Put(l.key, announce(l.db, &next))
	}, bound)
	return expires, err
}

// renewed applies the result of a renewal that started at began. A renewal whose outcome is unknown does not extend the
// lease.
func (l *Lease) renewed(began time.Time, expires ports.Timestamp, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.renewalErr = err
	switch {
	case l.ctx.Err() != nil:
	case err == nil:
		l.expires = expires
		l.timer.Reset(time.Until(began.Add(localLifetime(l.ttl))))
	case errors.Is(err, ErrLost) && errors.Is(err, app.ErrAssertion):
		l.endLocked(lost("it has expired"))
	case errors.Is(err, ErrLost):
		l.endLocked(err)
	}
}
