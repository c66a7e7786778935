package app

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// Ports are what a client stands on. All but Close are required, and must be safe
// for concurrent use unless the host says otherwise.
type Ports struct {
	Network   ports.Network
	Oracle    ports.Oracle
	Placement ports.Placement
	Timers    ports.Timers
	// Keyspace, when set, finds a keyspace by its name. It is for hosts on which [New] cannot wait; PD is asked
	// otherwise.
	Keyspace func(name string) (ports.Keyspace, bool)
	// Close, when set, is called once, after the client has ended everything that it
	// runs on the ports.
	Close func()
}

// Client is one program's access to one cluster. It shares nothing with other
// clients. Safe for concurrent use.
//
// Without keyspaces TiKV keeps transactional and raw keys in one space without
// telling them apart, and either kind destroys the other. A client therefore serves
// one of the two: its first use decides, and the other kind is [ErrMisuse] from then
// on. A client with [WithKeyspace] serves both.
type Client struct {
	settings clientSettings
	// bufferLimits are those of the write buffers of all transactions that are not pipelined.
	bufferLimits buffer.Limits
	release      func()
	driver       *drive.Driver
	observer     ports.Observer
	// oracle is only asked for its kind. Timestamps come through the driver.
	oracle ports.Oracle
	// hooks are nil if there are none.
	hooks *hooks
	// recorder is nil without [WithFlightRecorder].
	recorder *recorder
	closed   atomic.Bool
	// keyspace is nil unless the client is confined to one.
	keyspace *ports.Keyspace
	// keys is the keyKind that the first use settled on.
	keys atomic.Uint32
	// holders are released by Close.
	holders    txnRegistry
	lockQueues lockQueues
	// holds keep the garbage collector away.
	holds  gcHolds
	starts recentStartTS
	// resolved is what stale reads rest on.
	resolved resolvedTS
	// features is nil where the stores have all of them; known are the [ports.Features] that they surely have.
	features ports.FeatureSource
	// cluster is nil if the ports do not say which cluster it is.
	cluster ports.ClusterSource
	known   atomic.Uint32
	// lives: the stores keep times to live of raw keys.
	lives atomic.Bool
	// familyWarned: a raw write to a column family of transactions was logged.
	familyWarned atomic.Bool
	// slow: some store is too old for fast commits.
	slow atomic.Bool
	// unforced: some store is too old for forced locks.
	unforced atomic.Bool
	// pace is how many requests of a large commit are under way at first.
	pace atomic.Int32
	// record is nil if nothing is recorded.
	record *record.Log

	// pools has a *pools. Programs that use the package would otherwise compile every machine again: the compiler
	// instantiates each generic type that it finds in the fields and methods of an imported one.
	pools any
	// codecs are those of the kinds of keys. Keys of a client that has not decided yet are transactional.
	codecs [rawKeys + 1]key.Codec
}

// keyKind is what the keys of a client are.
type keyKind uint32

const (
	anyKeys keyKind = iota
	txnKeys
	rawKeys
)

// New returns a client on the given ports and begins to run on them. It sends
// nothing but what keeps its clock young, and the question for its keyspace, for
// whose answer it waits. Close it.
func New(p Ports, opts ...ClientOption) (*Client, error) {
	s, err := settingsOf(opts)
	switch {
	case err != nil:
		return nil, err
	case s.connection.TLS != nil || s.connection.TLSConfig != nil:
		return nil, misuse("open", "WithTLS", "the ports are connected already")
	}
	ctx, cancel := context.WithTimeout(context.Background(), s.timeout)
	defer cancel()
	return start(ctx, p, s)
}

// start begins to run on ports.
func start(ctx context.Context, p Ports, s clientSettings) (*Client, error) {
	if p.Network == nil || p.Oracle == nil || p.Placement == nil || p.Timers == nil {
		return nil, misuse("open", "ports", "a port is missing")
	}
	if _, ok := p.Network.(ports.Forwarder); s.knobs.Forwarding && !ok {
		return nil, misuse("open", "WithForwarding", "the network is no ports.Forwarder")
	}
	keyspace, err := enterKeyspace(ctx, &p, &s)
	if err != nil {
		return nil, err
	}
	if err := checkTimestampService(ctx, &p, &s); err != nil {
		return nil, err
	}
	c := &Client{settings: s, release: p.Close, oracle: p.Oracle, observer: s.watcher(), keyspace: keyspace}
	if s.recorder != nil {
		c.recorder = newRecorder(s.recorder, p.Timers.Now)
		s.hooks = append(slices.Clip(s.hooks), c.recorder)
	}
	var watching drive.Hooks
	if c.hooks, _ = hooksOf(s.hooks, s.logger); c.hooks != nil {
		watching = c.hooks
	}
	c.features, _ = p.Placement.(ports.FeatureSource)
	c.cluster, _ = p.Placement.(ports.ClusterSource)
	c.driver = drive.New(drive.Config{
		Network: p.Network, Oracle: p.Oracle, Placement: p.Placement, Timers: p.Timers,
		Observer: c.observer, Hooks: watching, Knobs: s.knobs, TxnCodec: c.codec(key.Txn), Seed: s.seed, Zone: s.zone,
		Logger: s.logger, Trouble: s.troubled(), Visitor: s.visitor, Host: s.host, LetPanic: s.letPanic,
		StallTimeout: max(s.timeout, DefaultTimeout), // a short limit for calls does not cut cleanup short
	})
	c.record = c.openRecord(s.record)
	c.open()
	return c, nil
}

// longestRaw is the length that no stored raw key of a keyspace reaches (TiKV: storage.max-key-size).
const longestRaw = 8<<10 - key.PrefixLen - 1

// codec returns the codec of a kind of keys.
func (c *Client) codec(mode key.Mode) key.Codec {
	codec := key.Codec{Mode: mode}
	if mode == key.Txn {
		codec.Longest = c.settings.writtenKey
	}
	if c.keyspace != nil {
		codec.Keyspace = &key.Keyspace{ID: c.keyspace.ID, OwnGC: c.keyspace.OwnGC, Name: c.keyspace.Name}
		codec.Longest = cmp.Or(codec.Longest, longestRaw) + key.PrefixLen
	}
	return codec
}

func (c *Client) open() {
	transactional, plain := c.codec(key.Txn), c.codec(key.Raw)
	c.codecs = [...]key.Codec{anyKeys: transactional, txnKeys: transactional, rawKeys: plain}
	s := &c.settings
	c.bufferLimits = buffer.Limits{Key: s.writtenKey, Entry: s.limits.Entry, Total: s.limits.Txn}
	c.pools = newPools(c.driver, transactional, plain)
}

// Close refuses new calls with [ErrClosed] and waits for those that run, and for
// commits that have answered but still clean up behind themselves. Transactions that have
// not been committed by then are aborted, and their locks released. When ctx ends
// first, all of that is given up where it is: other clients finish it when they meet
// the locks. No goroutine of the client outlives Close. A later Close returns nil
// at once.
//
// If ctx has no deadline, Close waits for calls within their own limits, and for cleanup
// as long as the cluster serves its requests. After [DefaultTimeout] without either, or
// the time of [WithDefaultTimeout] if that is longer, it gives up in the same way, with
// [ErrUnavailable].
func (c *Client) Close(ctx context.Context) error {
	const op = "close"
	if ctx == nil {
		return misuse(op, "context", "nil")
	}
	if !c.closed.CompareAndSwap(false, true) {
		return nil
	}
	if c.release != nil {
		defer c.release() // also when a hook ends the goroutine
	}
	c.reportUnfinished(c.driver.Now())
	// Each transaction gives its locks up in the background at once, because its stores may not answer.
	ended, end := context.WithCancel(context.WithoutCancel(ctx)) // without a goroutine for contexts of other kinds
	end()
	c.holders.abortIdle(ended)
	if c.driver.Drain(ctx) == nil {
		c.holders.abortAll(ended)
		_ = c.driver.Drain(ctx) // calls that release locks themselves
		c.releaseShares(ctx)
	}
	if c.record != nil {
		defer c.record.Close(ctx)
	}
	var stalled *drive.StalledError
	switch err := c.driver.Close(ctx); {
	case errors.As(err, &stalled):
		return stalledCloseError(op, stalled, c.driver.Unfinished())
	case err != nil:
		return broken(ctx, op, NotApplied, err)
	}
	return nil
}

// Timestamp returns a timestamp of PD's oracle: not smaller than those of all commits
// that were answered before, and smaller than those of all that begin later.
func (c *Client) Timestamp(ctx context.Context) (_ ports.Timestamp, err error) {
	const op = "timestamp"
	defer c.observe(&ctx, &err, op, 0, nil).end(&err)
	if err := c.ready(ctx, op, anyKeys); err != nil {
		return 0, err
	}
	return c.timestamp(ctx, op, c.deadline(ctx))
}

func (c *Client) timestamp(ctx context.Context, op string, deadline ports.Instant) (ports.Timestamp, error) {
	o := poolsOf(c).timestamps.Op()
	o.Machine.Init(deadline)
	run := o.Run(ctx)
	ts := o.Machine.TS()
	var err error
	if f := o.Machine.Failure(); run != nil || f.Failed() {
		err = failed(ctx, op, NotApplied, run, f)
	}
	o.Release()
	return ts, err
}

// reached refuses a timestamp that PD's oracle has not reached. A store that is sent
// one ends its process, by default (TiKV: storage.max-ts.action-on-invalid-update).
// Only one that is newer than all that the client was given costs a question; the
// oracle's adapter sends those of several calls as one.
func (c *Client) reached(ctx context.Context, op string, ts ports.Timestamp, deadline ports.Instant) error {
	if ts <= c.driver.Reached() || ts == ports.MaxTimestamp {
		return nil
	}
	switch now, err := c.timestamp(ctx, op, deadline); {
	case err != nil:
		return err
	case ts > now:
		return misuse(op, "timestamp", "PD has not reached it yet")
	}
	return nil
}

// ready checks what every call checks before it does anything: the context, that
// the client is open, that its keyspace is enabled, and that it serves the kind of keys.
func (c *Client) ready(ctx context.Context, op string, kind keyKind) error {
	switch {
	case ctx == nil:
		return misuse(op, "context", "nil")
	case c.closed.Load():
		return refused(op, ErrClosed, "", "")
	case ctx.Err() != nil:
		e := refused(op, ErrCancelled, "", "")
		e.setContextError(ctx)
		return e
	}
	if kind != anyKeys && c.keyspace != nil {
		if err := c.checkKeyspaceState(op); err != nil {
			return err
		}
	}
	if kind == rawKeys && c.record != nil {
		c.record.Skip()
	}
	return c.serve(op, kind)
}

// serve settles on the first use which kind of keys the client has.
func (c *Client) serve(op string, kind keyKind) error {
	if kind == anyKeys || c.keyspace != nil || keyKind(c.keys.Load()) == kind || c.keys.CompareAndSwap(0, uint32(kind)) {
		return nil
	}
	if keyKind(c.keys.Load()) == kind {
		return nil
	}
	if kind == rawKeys {
		return misuse(op, "client", "it serves transactional keys")
	}
	return misuse(op, "client", "it serves raw keys")
}

func (c *Client) deadline(ctx context.Context) ports.Instant {
	return c.driver.Deadline(ctx, c.settings.timeout)
}

// afterTime is how long an operation that can leave locks goes on in the background when its caller has left.
const afterTime = 5 * time.Second

// beyond returns until when such an operation goes on. Its caller waits until the deadline, which ends ctx.
func (c *Client) beyond(ctx context.Context, deadline ports.Instant) ports.Instant {
	if _, ends := ctx.Deadline(); ends && c.driver.Now() < deadline {
		return deadline.Add(afterTime)
	}
	return deadline
}

// committed reports a commit to the observer.
func (c *Client) committed(outcome Outcome, keys int, elapsed time.Duration) {
	if c.observer != nil {
		c.observer.OnCommit(outcome.String(), keys, elapsed)
	}
}

// checkKey refuses what no key can be.
func (c *Client) checkKey(op string, k []byte) error {
	switch {
	case len(k) == 0:
		return misuse(op, "key", "empty")
	case len(k) > c.settings.limits.Key:
		return tooLarge(op, "key", len(k), c.settings.limits.Key)
	}
	return nil
}

// checkValue refuses a raw value before any of it is sent.
func (c *Client) checkValue(op string, v []byte) error {
	if limit := c.settings.limits.Value; len(v) > limit {
		return tooLarge(op, "value", len(v), limit)
	}
	return nil
}

func tooLarge(op, argument string, size, limit int) *Error {
	e := refused(op, ErrTooLarge, argument, "")
	e.Size, e.Limit = size, limit
	return e
}
