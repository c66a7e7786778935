package dump

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/core/raw"
)

// maxResends limits how often a raw batch is sent again after it may have been applied.
const maxResends = 10

// writeRaw writes a raw batch, or deletes its keys if they are marked [dumpfile.Gone].
func (l *loader) writeRaw(ctx context.Context, batch []dumpfile.Pair) error {
	if batch[0].Expires == dumpfile.Gone {
		return l.sendRaw(ctx, batch, &l.deleted, func() (int, error) {
			return len(batch), l.raw.BatchDelete(ctx, dumpfile.KeysOf(batch))
		})
	}
	if l.found.mayInclude(batch) {
		missing, err := withoutExisting(ctx, batch, l.raw.BatchGet)
		if err != nil {
			return err
		}
		l.existing.Add(int64(len(batch) - len(missing)))
		batch = missing
	}
	var pairs []app.KV
	err := l.sendRaw(ctx, batch, &l.written, func() (int, error) {
		pairs = l.withTTLs(ctx, batch)
		return len(pairs), l.raw.BatchPut(ctx, pairs)
	})
	l.expired.Add(int64(len(batch) - len(pairs)))
	return err
}

// sendRaw calls send until it succeeds, and adds the keys that it has written or deleted to applied. A copy of the
// batch that may still arrive is fenced before the next one is sent, and before a failure is returned.
func (l *loader) sendRaw(
	ctx context.Context, batch []dumpfile.Pair, applied *atomic.Int64, send func() (keys int, err error),
) error {
	outcomes := keyOutcomes{}
	for attempts, resends := maxAttempts, maxResends; ; {
		n, err := send()
		if err == nil {
			applied.Add(int64(n))
			return nil
		}
		mayArriveLate, again := outcomes.add(batch, err), false
		if doubt, ok := errors.AsType[*raw.InDoubtError](err); ok {
			err, resends = doubt.Err, resends-1
			fenceErr := l.fence(ctx, doubt.Late)
			mayArriveLate, again = fenceErr != nil, fenceErr == nil && resends >= 0
			if fenceErr != nil && ctx.Err() == nil {
				err = fmt.Errorf("%w; the batch was not sent again, since its region could not be split: %s",
					err, dumpfile.CauseText("load", fenceErr))
			}
		} else {
			attempts--
			again = attempts > 0 && app.Retryable(err)
		}
		if again && ctx.Err() == nil {
			continue
		}
		applied.Add(outcomes.count(app.Applied))
		l.inDoubt.Add(outcomes.count(app.Unknown))
		if mayArriveLate {
			l.mayArriveLate.Store(true)
		}
		return err
	}
}

// keyOutcomes has the keys that the failed attempts at a batch have, or may have, written.
type keyOutcomes map[string]app.Outcome

// add records the error of an attempt, and reports whether it leaves the outcome of any key unknown.
func (o keyOutcomes) add(batch []dumpfile.Pair, err error) (isUnknown bool) {
	set := func(key []byte, outcome app.Outcome) {
		isUnknown = isUnknown || outcome == app.Unknown
		if _, isSet := o[string(key)]; outcome == app.Applied || outcome == app.Unknown && !isSet {
			o[string(key)] = outcome
		}
	}
	failure := &app.Error{}
	if !errors.As(err, &failure) || len(failure.Keys) == 0 {
		for _, p := range batch {
			set(p.Key, app.OutcomeOf(err))
		}
	}
	for _, k := range failure.Keys {
		set(k.Key, k.Outcome)
	}
	return isUnknown
}

func (o keyOutcomes) count(outcome app.Outcome) (n int64) {
	for _, other := range o {
		if other == outcome {
			n++
		}
	}
	return n
}

// withTTLs returns the pairs that have not expired, with their remaining TTLs. With Replace, a pair that has expired
// since its comparison gets a TTL of one second, because the key would otherwise keep its old value.
//
// It waits out the turn of a second, during which the pairs could get a later time of expiry.
func (l *loader) withTTLs(ctx context.Context, batch []dumpfile.Pair) []app.KV {
	const maxSeconds = int64(math.MaxInt64 / time.Second)
	if slices.ContainsFunc(batch, func(p dumpfile.Pair) bool { return p.Expires != 0 }) {
		_, latest := l.clock.storeSeconds()
		l.clock.awaitSecond(ctx, l.db, latest)
	}
	now, _ := l.clock.storeSeconds()
	pairs := make([]app.KV, 0, len(batch))
	for _, p := range batch {
		switch {
		case p.Expires == 0:
			pairs = append(pairs, app.KV{Key: p.Key, Value: p.Value})
		case l.opts.Replace || !p.HasExpired(now):
			ttl := time.Duration(min(max(p.Expires-now, 1), maxSeconds)) * time.Second
			pairs = append(pairs, app.KV{Key: p.Key, Value: p.Value, TTL: ttl})
		}
	}
	return pairs
}
