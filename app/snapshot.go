package app

import (
	"context"
	"iter"
	"math"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/read"
	"github.com/tikvx/tikvx/ports"
)

// Snapshot is the transactional data of a cluster as it was at one timestamp. TiKV
// keeps it readable until the garbage collector's safe point passes the timestamp.
// Immutable; safe for concurrent use.
type Snapshot struct {
	client  *Client
	ts      ports.Timestamp
	options readSettings
	// cache is nil unless each key is read once.
	cache *readCache
}

// Snapshot returns a snapshot at the present timestamp.
func (c *Client) Snapshot(ctx context.Context, opts ...SnapshotOption) (_ *Snapshot, err error) {
	const op = "snapshot"
	defer c.observe(&ctx, &err, op, 0, costOfSnapshot(opts)).end(&err)
	if err := c.ready(ctx, op, txnKeys); err != nil {
		return nil, err
	}
	ts, err := c.timestamp(ctx, op, c.deadline(ctx))
	if err != nil {
		return nil, err
	}
	return c.SnapshotAt(ts, opts...), nil
}

// SnapshotAt returns the snapshot at a timestamp. A commit is seen from its own
// timestamp on. At [ports.MaxTimestamp] only Get is allowed; it reads the newest
// version, without asking PD for a timestamp first. [Client.Snapshot] serves the others. Timestamps at which nothing
// can be read are refused by the reads: [ErrMisuse] for what is no timestamp and for one that PD has not reached yet,
// [ErrTooOld] for one that garbage collection has passed.
func (c *Client) SnapshotAt(ts ports.Timestamp, opts ...SnapshotOption) *Snapshot {
	s := &Snapshot{client: c, ts: ts, options: c.settings.reads()}
	s.apply(opts)
	return s
}

// View calls fn with a snapshot at the present timestamp and returns fn's error as it
// is.
func (c *Client) View(
	ctx context.Context, fn func(context.Context, *Snapshot) error, opts ...SnapshotOption,
) (err error) {
	const op = "view"
	defer c.observe(&ctx, &err, op, 0, costOfSnapshot(opts)).end(&err)
	if fn == nil {
		return misuse(op, "function", "nil")
	}
	s, err := c.Snapshot(ctx, opts...)
	if err != nil {
		return err
	}
	return fn(ctx, s)
}

// TS returns the snapshot's timestamp.
func (s *Snapshot) TS() ports.Timestamp { return s.ts }

// With returns a view of the same moment that differs in the given options. What one call needs alone is an option of
// such a view.
func (s *Snapshot) With(opts ...SnapshotOption) *Snapshot {
	view := &Snapshot{client: s.client, ts: s.ts, options: s.options, cache: s.cache}
	view.apply(opts)
	if view.options.isolation != s.options.isolation {
		view.cache = view.newCache() // whose values may be others
	}
	return view
}

// apply sets options.
func (s *Snapshot) apply(opts []SnapshotOption) {
	for _, o := range opts {
		if o != nil {
			o.applySnapshot(&s.options)
		}
	}
	if s.cache == nil {
		s.cache = s.newCache()
	}
}

func (s *Snapshot) newCache() *readCache {
	if s.options.cached {
		return &readCache{}
	}
	return nil
}

// Get returns the value of a key, [ErrNotFound] when it is absent.
func (s *Snapshot) Get(ctx context.Context, key []byte) (_ []byte, err error) {
	const op = "get"
	defer s.client.observe(&ctx, &err, op, 1, s.options.cost).end(&err)
	if err := s.readyGet(ctx, op, key); err != nil {
		return nil, err
	}
	return s.get(ctx, op, key)
}

// readyGet checks a read of one key before anything is sent.
func (s *Snapshot) readyGet(ctx context.Context, op string, key []byte) error {
	if err := s.client.ready(ctx, op, txnKeys); err != nil {
		return err
	}
	if err := s.client.checkKey(op, key); err != nil {
		return err
	}
	return s.checkTS(op, false)
}

func (s *Snapshot) get(ctx context.Context, op string, key []byte) ([]byte, error) {
	v, err := s.version(ctx, op, key, false)
	return v.Value, err
}

// BatchGet returns the values of many keys. Absent keys have no pair in the result.
// It fails as a whole or not at all.
func (s *Snapshot) BatchGet(ctx context.Context, keys [][]byte) (_ Pairs, err error) {
	const op = "batch get"
	defer s.client.observe(&ctx, &err, op, len(keys), s.options.cost).end(&err)
	sorted, err := s.readyBatchGet(ctx, op, keys)
	if err != nil {
		return nil, err
	}
	return s.batchGet(ctx, op, sorted)
}

// readyBatchGet checks a read of many keys before anything is sent, and returns the distinct keys in order.
func (s *Snapshot) readyBatchGet(ctx context.Context, op string, keys [][]byte) ([][]byte, error) {
	if err := s.client.ready(ctx, op, txnKeys); err != nil {
		return nil, err
	}
	if err := s.checkTS(op, true); err != nil {
		return nil, err
	}
	return s.client.sortKeys(op, keys)
}

func (s *Snapshot) batchGet(ctx context.Context, op string, sorted [][]byte) (Pairs, error) {
	if len(sorted) == 0 {
		return nil, nil
	}
	if s.cache != nil {
		versions, err := s.cachedVersions(ctx, op, sorted, false)
		var pairs Pairs
		for _, v := range versions {
			pairs = append(pairs, KV{Key: v.Key, Value: v.Value})
		}
		return pairs, err
	}
	var pairs Pairs
	err := s.readBatch(ctx, op, sorted, false, func(found []ports.KV, _ []ports.Timestamp) { pairs = pairsOf(found) })
	return pairs, err
}

// readBatch asks the stores for sorted keys, of which there is at least one. take gets the pairs that were found, in a
// list that is valid until it returns.
func (s *Snapshot) readBatch(
	ctx context.Context, op string, sorted [][]byte, dated bool, take func([]ports.KV, []ports.Timestamp),
) error {
	deadline := s.client.deadline(ctx)
	if err := s.client.reached(ctx, op, s.ts, deadline); err != nil {
		return err
	}
	o := poolsOf(s.client).batchGets.Op()
	o.Machine.Init(sorted, s.ts, s.read(dated), deadline)
	run := o.Run(ctx)
	var err error
	if f := o.Machine.Failure(); run != nil || f.Failed() {
		err = failed(ctx, op, NotApplied, run, f)
	} else {
		s.recordBatch(sorted, o.Machine.Pairs())
		take(o.Machine.Pairs(), o.Machine.CommitTS())
	}
	o.Release()
	return err
}

// Scan reads a range page by page, in key order, while the loop over it goes on; with
// no option it reads everything. An error is the last thing that it yields. Each loop
// over the result reads anew.
func (s *Snapshot) Scan(ctx context.Context, opts ...ScanOption) iter.Seq2[KV, error] {
	const op = "scan"
	return loop(s.client, ctx, op, s.options.cost, func(ctx context.Context, yield pairLoop) {
		run := scan{op: op, pages: s}
		if err := s.begin(ctx, &run, opts); err != nil {
			yield(KV{}, err)
			return
		}
		var nothing buffer.View
		run.run(ctx, &nothing, yield)
	})
}

// begin checks a scan before anything is sent.
func (s *Snapshot) begin(ctx context.Context, run *scan, opts []ScanOption) error {
	if err := s.client.ready(ctx, run.op, txnKeys); err != nil {
		return err
	}
	if err := s.checkTS(run.op, true); err != nil {
		return err
	}
	return run.begin(s.client, opts)
}

// page implements pager.
func (s *Snapshot) page(ctx context.Context, run *scan, limit int) ([]ports.KV, error) {
	if err := s.client.checkKeyspaceState(run.op); err != nil {
		return nil, err
	}
	deadline := s.client.deadline(ctx)
	if err := s.client.reached(ctx, run.op, s.ts, deadline); err != nil {
		return nil, err
	}
	sampled := run.settings.step > 1
	if sampled {
		limit = min(limit+1, s.client.settings.knobs.LongPage()) // the last pair is held back
	}
	o := poolsOf(s.client).pages.Op()
	o.Machine.Init(run.rest, s.ts, limit, run.settings.reverse, run.settings.keysOnly, s.read(false), deadline)
	o.Machine.Reuse(run.list)
	if sampled {
		o.Machine.Sample(uint32(min(run.settings.step, math.MaxInt32)))
	}
	ran := o.Run(ctx)
	var pairs []ports.KV
	var err error
	if f := o.Machine.Failure(); ran != nil || f.Failed() {
		err = failed(ctx, run.op, NotApplied, ran, f)
	} else {
		pairs = o.Machine.Pairs()
		run.list = pairs
		left, more := o.Machine.Next()
		s.recordPage(pairs, run, left, more)
		run.left(left, more)
		if sampled && len(pairs) == limit {
			pairs = run.holdBack(pairs)
		}
	}
	o.Release()
	return pairs, err
}

// check implements pager: a snapshot never ends.
func (s *Snapshot) check(string) error { return nil }

// read are the options of a request, whose answer has commit timestamps if it is to be dated.
func (s *readSettings) read(dated bool) read.Options {
	return read.Options{
		Attributes: s.attributes, NotFillCache: s.notFillCache, Isolation: s.isolation, CommitTS: dated,
	}
}

// checkTS refuses reads, of one key or of many, that the snapshot's timestamp or its options do not allow.
func (s *Snapshot) checkTS(op string, many bool) error {
	switch {
	case many && s.ts == ports.MaxTimestamp:
		return misuse(op, "timestamp", "only Get reads at ports.MaxTimestamp; db.Snapshot returns a snapshot of the present")
	case s.ts == ports.MaxTimestamp && s.options.chosenReplicas().Stale:
		return misuse(op, "timestamp", "StaleRead cannot read the newest version")
	case s.options.chosenReplicas().BusyThreshold < 0:
		return misuse(op, "BusyThreshold", "negative")
	case !s.ts.Readable():
		return misuse(op, "timestamp", "nothing can be read at it")
	case s.excluded() != "":
		return misuse(op, "options", "both CacheReads and "+s.excluded())
	}
	return nil
}

// sortKeys returns the distinct keys in order, in memory of their own.
func (c *Client) sortKeys(op string, keys [][]byte) ([][]byte, error) {
	for _, k := range keys {
		if err := c.checkKey(op, k); err != nil {
			return nil, err
		}
	}
	return key.Sorted(keys), nil
}
