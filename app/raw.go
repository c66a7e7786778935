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

// Raw is a view of the raw keys of a cluster: single keys without transactions. A key
// is read back as soon as its write was answered; writes of several keys are not
// atomic. Immutable; safe for concurrent use.
//
// [OutcomeOf] returns what became of a write that failed: [Applied], [NotApplied] or [Unknown]. What a view promises
// beyond that depends on [Atomic]:
//
//   - A plain view sends writes whose answer was lost again until the deadline, so
//     that few of them end as Unknown. Such a write can take effect more than once,
//     the last time after later writes of the key, which it then undoes, those of the
//     same client included. Use it for keys that are written once, or always with the
//     same value.
//   - A view with Atomic is linearizable: each put, deletion and swap of a key takes
//     effect once at most, between its call and its return, or, if it is Unknown, at
//     any time from its call on. A write that may be applied is not sent again, and is
//     Unknown unless its answer comes. This holds among the writes of such views; plain
//     ones and range deletions of the same keys break it.
type Raw struct {
	client   *Client
	settings rawSettings
}

type rawSettings struct {
	options raw.Options
	// cost is where calls report their cost; nil if they do not.
	cost *costTargets
}

// Raw returns a view of the raw keys.
func (c *Client) Raw(opts ...RawOption) *Raw {
	settings := rawSettings{options: raw.Options{Attributes: c.settings.attributes}}
	return (&Raw{client: c, settings: settings}).With(opts...)
}

// With returns a view that differs in the given options.
func (r *Raw) With(opts ...RawOption) *Raw {
	view := &Raw{client: r.client, settings: r.settings}
	for _, o := range opts {
		if o != nil {
			o.applyRaw(&view.settings)
		}
	}
	return view
}

// Atomic makes the writes of each key linearizable with its swaps; see [Raw]. The
// price is a latch in TiKV, and that a write whose answer is lost ends as [Unknown]
// instead of being sent again. Swaps are refused on a view without it, since the
// writes of that view could slip between their comparison and their write;
// DeleteRange, which takes no latch, is refused on a view with it.
func Atomic() RawOption { return atomicOption{} }

type atomicOption struct{}

func (atomicOption) applyRaw(s *rawSettings) { s.options.ForCAS = true }

// PutOption shapes a raw write.
type PutOption interface{ applyPut(*putSettings) }

type putSettings struct{ ttl time.Duration }

// TTL lets a pair expire after d, rounded up to seconds. TiKV counts from the last whole
// second of its clock, so that the pair can expire up to a second early: give a lease one
// second more than it needs. The default, 0, is for ever; d must not be negative. TiKV must
// run with enable-ttl.
func TTL(d time.Duration) PutOption { return ttlOption(d) }

type ttlOption time.Duration

func (o ttlOption) applyPut(s *putSettings) { s.ttl = time.Duration(o) }

// Get returns the value of a key, [ErrNotFound] when it is absent. An empty value is
// not nil.
func (r *Raw) Get(ctx context.Context, key []byte) (_ []byte, err error) {
	const op = "raw get"
	defer r.client.observe(&ctx, &err, op, 1, r.settings.cost).end(&err)
	if err := r.ready(ctx, op, key); err != nil {
		return nil, err
	}
	o := poolsOf(r.client).rawPoints.Op()
	o.Machine.InitGet(key, r.settings.options, r.client.deadline(ctx))
	run := o.Run(ctx)
	value, found := o.Machine.Value()
	err = readError(ctx, op, run, o.Machine.Failure(), found)
	o.Release()
	if err != nil {
		return nil, err
	}
	return present(value), nil
}

// TTL returns how long a key has yet to live, 0 when that is for ever, [ErrNotFound]
// when the key is absent. It is [ErrRejected] when TiKV's setting enable-ttl is off.
func (r *Raw) TTL(ctx context.Context, key []byte) (_ time.Duration, err error) {
	const op = "raw ttl"
	defer r.client.observe(&ctx, &err, op, 1, r.settings.cost).end(&err)
	if err := r.ready(ctx, op, key); err != nil {
		return 0, err
	}
	if err := r.keepsLives(ctx, op, key); err != nil {
		return 0, err
	}
	o := poolsOf(r.client).rawPoints.Op()
	o.Machine.InitTTL(key, r.settings.options, r.client.deadline(ctx))
	run := o.Run(ctx)
	seconds, found := o.Machine.TTL()
	err = readError(ctx, op, run, o.Machine.Failure(), found)
	o.Release()
	if err != nil {
		return 0, err
	}
	return lifeOf(seconds), nil
}

// lifeOf returns a life that TiKV counts in seconds. One that is longer than a duration can be is the longest
// duration: the longest life that a write can ask for is rounded up to seconds, too.
func lifeOf(seconds uint64) time.Duration {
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
	if err := r.ready(ctx, op, key); err != nil {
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

// Delete removes a key, whether it is there or not.
func (r *Raw) Delete(ctx context.Context, key []byte) (err error) {
	const op = "raw delete"
	defer r.client.observe(&ctx, &err, op, 1, r.settings.cost).end(&err)
	if err := r.ready(ctx, op, key); err != nil {
		return err
	}
	if err := r.admitWrite(ctx, op, r.features(0, 0)); err != nil {
		return err
	}
	o := poolsOf(r.client).rawPoints.Op()
	o.Machine.InitDelete(key, r.settings.options, r.client.deadline(ctx))
	return writePoint(ctx, op, o)
}

// writePoint runs a write and releases it.
func writePoint(ctx context.Context, op string, o *drive.Op[raw.Point]) error {
	run := o.Run(ctx)
	err := pointError(ctx, op, run, &o.Machine)
	o.Release()
	return err
}

func pointError(ctx context.Context, op string, run error, m *raw.Point) error {
	f := m.Failure()
	switch {
	case run != nil:
		return failed(ctx, op, Unknown, run, f)
	case f.Failed():
		return failed(ctx, op, rawOutcome(m.Outcome()), nil, f)
	}
	return nil
}

// readError returns why a read of one key failed, nil if it did not.
func readError(ctx context.Context, op string, run error, f *sm.Failure, found bool) error {
	switch {
	case run != nil || f.Failed():
		return failed(ctx, op, NotApplied, run, f)
	case !found:
		return ErrNotFound
	}
	return nil
}

// enter checks a call before anything is sent.
func (r *Raw) enter(ctx context.Context, op string) error {
	if err := r.client.ready(ctx, op, rawKeys); err != nil {
		return err
	}
	if r.client.keyspace != nil && r.settings.options.CF != "" {
		return misuse(op, "ColumnFamily", "raw keys of a keyspace have none")
	}
	return nil
}

// ready checks a call with one key before anything is sent.
func (r *Raw) ready(ctx context.Context, op string, key []byte) error {
	if err := r.enter(ctx, op); err != nil {
		return err
	}
	return r.client.checkKey(op, key)
}

// putTTL returns the life in seconds that the options of a write ask for.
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
	return seconds(op, s.ttl)
}

// seconds rounds a life up to what TiKV counts in.
func seconds(op string, ttl time.Duration) (uint64, error) {
	if ttl < 0 {
		return 0, misuse(op, "ttl", "negative")
	}
	whole := uint64(ttl / time.Second)
	if ttl%time.Second > 0 {
		whole++
	}
	return whole, nil
}

// present makes the value of a key that is there distinct from nil.
func present(value []byte) []byte {
	if value == nil {
		return []byte{}
	}
	return value
}
