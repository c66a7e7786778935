package app

import (
	"context"
	"math"
	"time"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/raw"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Raw is a view of a cluster's raw keys (RawKV), which have no transactions. A write is visible to reads as soon as it
// has returned. Writes of several keys are not atomic. Immutable; safe for concurrent use.
//
// [OutcomeOf] returns the outcome of a failed write: [Applied], [NotApplied] or [Unknown]. Further guarantees depend on
// [Atomic]:
//
//   - A plain view retries a write whose response was lost until the deadline, so few writes end as Unknown. Such a
//     write can take effect more than once. A late copy can overwrite newer writes of the key, including those of the
//     same client. Use a plain view for keys that are written once, or always with the same value.
//   - An Atomic view is linearizable: each put, delete and swap of a key takes effect at most once, between its call
//     and its return, or at any time after its call if it is Unknown. A write that may have been applied is not
//     retried, and is Unknown unless its response arrives. This holds among the writes of Atomic views; plain writes
//     and range deletions of the same keys break it.
//     ones and range deletions of the same keys break it.
type Raw struct {
	client   *Client
	settings rawSettings
}

type rawSettings struct {
	options raw.Options
	// cost lists the targets of ReportCost, or is nil.
	cost *costTargets
}

// Raw returns a view of the raw keys.
func (c *Client) Raw(opts ...RawOption) *Raw {
	settings := rawSettings{options: raw.Options{Attributes: c.settings.attributes}}
	return (&Raw{client: c, settings: settings}).With(opts...)
}

// With returns a copy of the view with the given options applied.
func (r *Raw) With(opts ...RawOption) *Raw {
	view := &Raw{client: r.client, settings: r.settings}
	for _, o := range opts {
		if o != nil {
			o.applyRaw(&view.settings)
		}
	}
	return view
}

// Atomic makes the writes of each key linearizable with its compare-and-swap calls; see [Raw]. It costs a latch in
// TiKV, and a write whose response is lost is not retried but returns [Unknown]. A view without Atomic rejects
// compare-and-swap, because its writes could take effect between the comparison and the swap. A view with Atomic
// rejects DeleteRange, which takes no latch.
func Atomic() RawOption { return atomicOption{} }

type atomicOption struct{}

func (atomicOption) applyRaw(s *rawSettings) { s.options.ForCAS = true }

// PutOption configures a raw write.
type PutOption interface{ applyPut(*putSettings) }

type putSettings struct{ ttl time.Duration }

// TTL makes a pair expire after d, rounded up to seconds. TiKV counts from the last whole second of its clock, so the
// pair can expire up to a second early: give a lease one second more than it needs. The default, 0, means no expiry; d
// must not be negative. TiKV must run with enable-ttl.
func TTL(d time.Duration) PutOption { return ttlOption(d) }

type ttlOption time.Duration

func (o ttlOption) applyPut(s *putSettings) { s.ttl = time.Duration(o) }

// Get returns the value of a key, or [ErrNotFound] if the key does not exist. An empty value is not nil.
func (r *Raw) Get(ctx context.Context, key []byte) (_ []byte, err error) {
	const op = "raw get"
	defer r.client.observe(&ctx, &err, op, 1, r.settings.cost).end(&err)
	if err := r.checkKeyCall(ctx, op, key); err != nil {
		return nil, err
	}
	o := poolsOf(r.client).rawPoints.Op()
	o.Machine.InitGet(key, r.settings.options, r.client.deadline(ctx))
	runErr := o.Run(ctx)
	value, found := o.Machine.Value()
	err = readError(ctx, op, runErr, o.Machine.Failure(), found)
	o.Release()
	if err != nil {
		return nil, err
	}
	return nonNil(value), nil
}

// TTL returns a key's remaining TTL, or 0 if the key never expires. It fails with [ErrNotFound] if the key does not
// exist, and with [ErrRejected] if TiKV's enable-ttl is off.
func (r *Raw) TTL(ctx context.Context, key []byte) (_ time.Duration, err error) {
	const op = "raw ttl"
	defer r.client.observe(&ctx, &err, op, 1, r.settings.cost).end(&err)
	if err := r.checkKeyCall(ctx, op, key); err != nil {
		return 0, err
	}
	if err := r.checkTTLEnabled(ctx, op, key); err != nil {
		return 0, err
	}
	o := poolsOf(r.client).rawPoints.Op()
	o.Machine.InitTTL(key, r.settings.options, r.client.deadline(ctx))
	runErr := o.Run(ctx)
	seconds, found := o.Machine.TTL()
	err = readError(ctx, op, runErr, o.Machine.Failure(), found)
	o.Release()
	if err != nil {
		return 0, err
	}
	return ttlDuration(seconds), nil
}

// ttlDuration converts a TTL in seconds to a duration, saturating at the maximum duration. The overflow is possible
// because a write's TTL is rounded up to seconds.
func ttlDuration(seconds uint64) time.Duration {
	const longest = time.Duration(math.MaxInt64)
	if seconds > uint64(longest/time.Second) {
		return longest
	}
	return time.Duration(seconds) * time.Second
}

// Put sets a key. The value may be empty.
func (r *Raw) Put(ctx context.Context, key, value []byte, opts ...PutOption) (err error) {
	const op = "raw put"
	defer r.client.observe(&ctx, &err, op, 1, r.settings.cost).end(&err)
	if err := r.checkKeyCall(ctx, op, key); err != nil {
		return err
	}
	if err := r.client.checkValue(op, value); err != nil {
		return err
	}
	seconds, err := putTTL(op, opts)
	if err != nil {
		return err
	}
	if err := r.admitWrite(ctx, op, r.features(seconds, ports.FeatureRawLife)); err != nil {
		return err
	}
	o := poolsOf(r.client).rawPoints.Op()
	o.Machine.InitPut(key, value, seconds, r.settings.options, r.client.deadline(ctx))
	return writePoint(ctx, op, o)
}

// Delete removes a key. It succeeds if the key does not exist.
func (r *Raw) Delete(ctx context.Context, key []byte) (err error) {
	const op = "raw delete"
	defer r.client.observe(&ctx, &err, op, 1, r.settings.cost).end(&err)
	if err := r.checkKeyCall(ctx, op, key); err != nil {
		return err
	}
	if err := r.admitWrite(ctx, op, r.features(0, 0)); err != nil {
		return err
	}
	o := poolsOf(r.client).rawPoints.Op()
	o.Machine.InitDelete(key, r.settings.options, r.client.deadline(ctx))
	return writePoint(ctx, op, o)
}

// writePoint runs an initialized single-key write, and returns the operation to its pool.
func writePoint(ctx context.Context, op string, o *drive.Op[raw.Point]) error {
	runErr := o.Run(ctx)
	err := pointError(ctx, op, runErr, &o.Machine)
	o.Release()
	return err
}

func pointError(ctx context.Context, op string, runErr error, m *raw.Point) error {
	f := m.Failure()
	switch {
	case runErr != nil:
		return opError(ctx, op, Unknown, runErr, f)
	case f.Failed():
		return opError(ctx, op, rawOutcome(m.Outcome()), nil, f)
	}
	return nil
}

// readError returns the error of a single-key read: its failure, ErrNotFound, or nil.
func readError(ctx context.Context, op string, runErr error, f *sm.Failure, found bool) error {
	switch {
	case runErr != nil || f.Failed():
		return opError(ctx, op, NotApplied, runErr, f)
	case !found:
		return ErrNotFound
	}
	return nil
}

// checkCall checks the preconditions of every raw call.
func (r *Raw) checkCall(ctx context.Context, op string) error {
	if err := r.client.checkCall(ctx, op, rawKeys); err != nil {
		return err
	}
	if r.client.keyspace != nil && r.settings.options.CF != "" {
		return misuse(op, "ColumnFamily", "not available in a keyspace")
	}
	return nil
}

// checkKeyCall checks the preconditions of a call on one key.
func (r *Raw) checkKeyCall(ctx context.Context, op string, key []byte) error {
	if err := r.checkCall(ctx, op); err != nil {
		return err
	}
	return r.client.checkKey(op, key)
}

// putTTL returns the TTL, in seconds, that a write's options set.
func putTTL(op string, opts []PutOption) (uint64, error) {
	if len(opts) == 0 {
		return 0, nil
	}
	var s putSettings
	for _, o := range opts {
		if o != nil {
			o.applyPut(&s)
		}
	}
	return ttlSeconds(op, s.ttl)
}

// ttlSeconds rounds a TTL up to whole seconds, TiKV's unit.
func ttlSeconds(op string, ttl time.Duration) (uint64, error) {
	if ttl < 0 {
		return 0, misuse(op, "ttl", "negative")
	}
	whole := uint64(ttl / time.Second)
	if ttl%time.Second > 0 {
		whole++
	}
	return whole, nil
}

// nonNil returns an empty slice for nil, since a nil value would mean that the key does not exist.
func nonNil(value []byte) []byte {
	if value == nil {
		return []byte{}
	}
	return value
}

// features returns the store features that a raw write needs. They include ttlFeature if ttl is not 0.
func (r *Raw) features(ttl uint64, ttlFeature ports.Features) ports.Features {
	var f ports.Features
	if ttl != 0 {
		f |= ttlFeature
	}
	if r.settings.options.ForCAS {
		f |= ports.FeatureRawAtomic
	}
	return f
}
