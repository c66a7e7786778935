package proptest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

const (
	// scriptFaultPeriod is how long faults are injected into a script. defaultTimeout is so much longer that the affected
	// calls still succeed.
	scriptFaultPeriod = 20 * time.Second
	defaultTimeout    = 2 * time.Minute
	// cleanupTime exceeds the time that the clients' background work needs after the last call.
	cleanupTime = 5 * time.Second
	// maxScriptTime exceeds the total duration of any script.
	maxScriptTime = 12 * time.Hour
)

// result is the result of one call.
type result struct {
	step step
	// began and ended are the start and end times of the call. before and after are the last timestamps that PD had
	// allocated when the call began and ended.
	began, ended  ports.Instant
	before, after ports.Timestamp
	// txn is the number of the call's transaction, counted from 1. ts is its start_ts, or the snapshot's timestamp.
	txn int
	ts  ports.Timestamp
	// startAt and commitAfter are the arguments of the options StartAt and CommitAfter, or 0 if unused.
	startAt, commitAfter ports.Timestamp
	// readTS is the transaction's read timestamp after the call. keys and bytes are the size of its write buffer.
	readTS      ports.Timestamp
	keys, bytes int
	err         error
	// pairs are the pairs that a read returned or an update wrote.
	pairs []app.KV
	// commitTSs are the commit timestamps of the pairs, if the read returns them.
	commitTSs []ports.Timestamp
	commit    app.Commit
	// writes are the entries that a listing of the write buffer returned, and exists is the result of Exists.
	writes []string
	exists bool
	// lease is the transaction's lease, or nil.
	lease *lease
	// report is the report of a Client.DeleteRange.
	report app.RangeReport
	// swap and ttl are the results of calls on raw keys.
	swap app.Swap
	ttl  time.Duration
	// received is the number of pairs that stores returned to the call's raw scans.
	received int
}

// player executes the calls of a script.
type player struct {
	w         *sim.World
	dbs       [2]*app.Client
	processes [2]*sim.Client
	setup     *setup
	txns      map[string]*openTxn
	cached    map[ports.Timestamp]*app.Snapshot
	// startTimestamps holds the start_ts of each transaction, readTimestamps the timestamp of each snapshot and
	// transaction, and allocated the timestamps that were fetched for use with StartAt.
	startTimestamps, readTimestamps, allocated []ports.Timestamp
	results                                    []result
	traffic                                    traffic
	costs                                      costChecker
	// history holds the transactions that are committed when the script ends.
	history history
	ended   bool
}

// openTxn is a transaction that has not ended.
type openTxn struct {
	*app.Txn
	number     int
	savepoints []app.Savepoint
	lease      *lease
}

// newPlayer starts a cluster and its clients. The caller closes the world.
func newPlayer(s *setup, trace io.Writer) (*player, error) {
	cfg := sim.Config{
		Chooser: sim.Boring{}, Trace: trace, Disturbance: 20 * time.Millisecond, Faults: s.faults,
		RawKeys: s.raw, TiKV85: s.tikv85,
	}
	if s.seed != 0 {
		cfg.Chooser = sim.NewSeeded(s.seed, s.faults)
	}
	if s.inKeyspace {
		cfg.API, cfg.RawKeys, cfg.Keyspaces = sim.APIV2, false, []ports.Keyspace{{ID: keyspaceID, Name: "app"}}
	}
	for _, k := range s.splits {
		cfg.Splits = append(cfg.Splits, s.storedKey(k))
	}
	w, err := sim.New(cfg)
	if err != nil {
		return nil, err
	}
	p := &player{
		w: w, setup: s, txns: map[string]*openTxn{}, cached: map[ports.Timestamp]*app.Snapshot{},
	}
	for i := range p.dbs {
		opts := []app.ClientOption{app.WithDefaultTimeout(defaultTimeout), app.WithKnobs(s.knobs()), app.WithHooks(&p.costs)}
		if i == 0 { // a logger enables extra code in the client, and that code must not change any result
			opts = append(opts, app.WithLogger(slog.New(slog.NewTextHandler(io.Discard, nil))))
		}
		if s.fast {
			opts = append(opts, app.FastCommits())
		}
		if s.inKeyspace {
			opts = append(opts, app.WithKeyspace("app"))
		}
		if p.dbs[i], p.processes[i], err = embed.Tasks(w, fmt.Sprintf("c%d", i+1), s.seed, opts...); err != nil {
			w.Close()
			return nil, err
		}
	}
	return p, nil
}

// play runs a script on a new cluster, finally reads all keys, and closes the clients.
func play(s *script, trace io.Writer) (*player, error) {
	p, err := newPlayer(&s.setup, trace)
	if err != nil {
		return nil, err
	}
	w := p.w
	defer w.Close()
	w.Watch(&p.traffic)
	w.After(w.Now().Add(scriptFaultPeriod), w.Heal)
	w.Go("script", func(task *sim.Task) {
		for i := range s.steps {
			p.step(task, &s.steps[i])
		}
		err = p.finish(task, s.setup.reader())
		p.ended = true
	})
	if !w.Run(w.Now().Add(maxScriptTime), func() bool { return p.ended }) {
		return nil, fmt.Errorf("call %d does not return", len(p.results)+1)
	}
	if !s.setup.raw {
		p.history = historyOf(p, keysOf(p))
	}
	return p, err
}

// keyspaceID is the ID of the keyspace that scripts use.
const keyspaceID = 0x0102FF

// storedKey returns k as the stores keep it, with the keyspace prefix if there is one.
func (s *setup) storedKey(k string) []byte {
	switch {
	case !s.inKeyspace:
		return []byte(k)
	case s.raw:
		return []byte("r\x01\x02\xff" + k)
	}
	return []byte("x\x01\x02\xff" + k)
}

// finish heals the cluster, scans all keys, waits until the locks that the scan met are resolved, and closes the
// clients.
func (p *player) finish(task *sim.Task, reader string) error {
	p.w.Heal()
	p.step(task, &step{who: reader, verb: "scan"})
	task.Sleep(cleanupTime)
	return p.closeClients()
}

func (p *player) closeClients() error {
	var errs []error
	for _, db := range p.dbs {
		ctx, cancel := embed.Context(p.w, defaultTimeout)
		errs = append(errs, db.Close(ctx))
		cancel()
	}
	return errors.Join(errs...)
}

// reader returns the step.who of the final scan.
func (s *setup) reader() string {
	if s.raw {
		return "plain"
	}
	return "now"
}

// knobs returns knobs with pages and batches so small that a few keys fill several of them.
func (s *setup) knobs() sm.Knobs {
	k := sm.DefaultKnobs()
	set := func(n int, knobs ...*int) {
		for _, knob := range knobs {
			if n > 0 {
				*knob = n
			}
		}
	}
	set(s.page, &k.ScanPage)
	set(s.batch, &k.BatchGetKeys, &k.CommitBatchBytes, &k.BatchKeyBytes, &k.TxnStatusEntries, &k.RawBatchKeys)
	set(s.workers, &k.Workers)
	return k
}

// step makes one call.
func (p *player) step(task *sim.Task, s *step) {
	r := result{step: *s, began: p.w.Now(), before: p.w.Allocated()}
	p.traffic = traffic{since: p.w.Now()}
	ctx, cancel := p.context(s)
	switch s.who {
	case "cluster":
		p.changeCluster(task, s)
	case "now", "old", "newest":
		p.readSnapshot(ctx, s, &r)
	case "all":
		p.callClient(ctx, s, &r)
	case "plain", "atomic":
		p.callRaw(ctx, s, &r)
	default:
		p.callTxn(ctx, s, &r)
	}
	cancel()
	r.ended, r.after, r.received = p.w.Now(), p.w.Allocated(), p.traffic.scanned
	p.results = append(p.results, r)
}

// context returns the context of a call.
func (p *player) context(s *step) (context.Context, context.CancelFunc) {
	ctx, cancel := embed.Context(p.w, s.timeout())
	if s.cancel > 0 {
		p.w.After(p.w.Now().Add(s.cancel), cancel)
	}
	return ctx, cancel
}

// timeout returns the call's timeout.
func (s *step) timeout() time.Duration {
	if s.within > 0 {
		return s.within
	}
	return defaultTimeout
}

// changeCluster executes a cluster step: a wait, an outage, a split, a merge or a leader transfer.
func (p *player) changeCluster(task *sim.Task, s *step) {
	if s.verb == "wait" {
		task.Sleep(s.within)
		return
	}
	if s.isOutage() {
		p.outage(s)
		return
	}
	bound := p.setup.storedKey(s.args[0])
	if s.verb != "split-at-bytes" && (!p.setup.raw || p.setup.inKeyspace) {
		bound = key.Codec{}.RegionKey(nil, bound)
	}
	if s.verb == "split" || s.verb == "split-at-bytes" {
		p.w.Split(bound)
		return
	}
	regions := p.w.Regions()
	for i, r := range regions {
		if !r.Range.Contains(bound) {
			continue
		}
		switch s.verb {
		case "merge":
			p.w.Merge(r.ID, regions[(i+1)%len(regions)].ID)
		case "transfer":
			p.w.Transfer(r.ID, r.Peers[s.at%len(r.Peers)].Store)
		}
	}
}

// readSnapshot reads at the current timestamp, at an earlier timestamp, or at the maximum timestamp.
func (p *player) readSnapshot(ctx context.Context, s *step, r *result) {
	var snapshot *app.Snapshot
	switch {
	case s.who == "newest":
		snapshot = p.dbs[0].SnapshotAt(ports.MaxTimestamp)
	case s.who == "old" && len(p.readTimestamps) > 0:
		snapshot = p.dbs[1].SnapshotAt(p.readTimestamps[len(p.readTimestamps)-1-s.at%len(p.readTimestamps)])
	default:
		if snapshot, r.err = p.dbs[0].Snapshot(ctx); r.err != nil {
			return
		}
		p.readTimestamps = append(p.readTimestamps, snapshot.TS())
	}
	r.ts, snapshot = snapshot.TS(), p.view(snapshot, s)
	if s.has("dated") {
		readVersions(ctx, snapshot, r, p.scanLoopBody(s, nil))
		return
	}
	read(ctx, snapshot, r, p.scanLoopBody(s, nil))
}

// callClient makes a call of the Client itself: Timestamp, DeleteRange or Update.
func (p *player) callClient(ctx context.Context, s *step, r *result) {
	if s.verb == "draw" {
		if r.ts, r.err = p.dbs[0].Timestamp(ctx); r.err == nil {
			p.allocated = append(p.allocated, r.ts)
		}
		return
	}
	if s.verb == "delete-range" {
		r.report, r.err = p.dbs[0].DeleteRange(ctx, s.keyRange())
		return
	}
	// The update appends to one key's value, and writes the result to that key and to a second key.
	r.err = p.dbs[1].Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		p.startTimestamps = append(p.startTimestamps, tx.StartTS())
		r.txn, r.ts, r.pairs = len(p.startTimestamps), tx.StartTS(), nil
		value, err := tx.Get(ctx, []byte(s.args[0]))
		if err != nil && !errors.Is(err, app.ErrNotFound) {
			return err
		}
		value = append(value, s.args[2]...)
		r.pairs = []app.KV{{Key: []byte(s.args[0]), Value: value}}
		return errors.Join(tx.Put([]byte(s.args[0]), value), tx.Put([]byte(s.args[1]), value))
	}, app.ReportCommit(&r.commit))
}

// timestampOptions returns the step's StartAt and CommitAfter options.
func (p *player) timestampOptions(ctx context.Context, s *step, r *result) []app.TxnOption {
	var opts []app.TxnOption
	if s.has("start-at") && len(p.allocated) > 0 {
		r.startAt = p.allocated[s.at%len(p.allocated)]
		opts = append(opts, app.StartAt(r.startAt))
	}
	if !s.has("commit-after") {
		return opts
	}
	if now, err := p.dbs[1].Timestamp(ctx); err == nil {
		r.commitAfter = ports.ComposeTimestamp(now.Physical()+s.wait.Milliseconds(), 0)
		opts = append(opts, app.CommitAfter(r.commitAfter))
	}
	return opts
}

// begin begins the transaction of a step.
func (p *player) begin(ctx context.Context, s *step, r *result) (*openTxn, error) {
	opts, db := p.timestampOptions(ctx, s, r), p.dbs[len(p.startTimestamps)%2]
	if s.has("causal") {
		opts = append(opts, app.CausalConsistency())
	}
	if s.has("two-phase") {
		opts = append(opts, app.TwoPhaseOnly())
	}
	if s.has("block-readers") {
		opts = append(opts, app.BlockReaders())
	}
	if s.has("allow-commit") || s.has("refuse-commit") {
		opts = append(opts, app.CheckCommitTS(func(ports.Timestamp) bool { return s.has("allow-commit") }))
	}
	if s.pessimistic() {
		opts = append(opts, app.Pessimistic())
	}
	if r.startAt != 0 {
		db = p.dbs[0] // a client rejects only a start_ts that it has used itself
	}
	engineOpts, lease := s.engineOptions()
	begun, err := db.Begin(ctx, append(opts, engineOpts...)...)
	if err != nil {
		return nil, err
	}
	p.startTimestamps = append(p.startTimestamps, begun.StartTS())
	p.readTimestamps = append(p.readTimestamps, begun.StartTS())
	tx := &openTxn{Txn: begun, number: len(p.startTimestamps), lease: lease}
	p.txns[s.who] = tx
	return tx, nil
}

// callTxn makes a call on a transaction. It first begins the transaction if none of that name is open.
func (p *player) callTxn(ctx context.Context, s *step, r *result) {
	tx := p.txns[s.who]
	if tx == nil {
		if tx, r.err = p.begin(ctx, s, r); r.err != nil {
			return
		}
	}
	r.txn, r.ts, r.lease = tx.number, tx.StartTS(), tx.lease
	defer func() { r.keys, r.bytes = tx.Len(), tx.Size() }()
	switch s.verb {
	case "begin":
	case "put":
		r.err = tx.Put([]byte(s.args[0]), []byte(s.args[1]))
	case "insert":
		r.err = tx.Insert([]byte(s.args[0]), []byte(s.args[1]))
	case "delete":
		r.err = tx.Delete([]byte(s.args[0]))
	case "assert-exists":
		r.err = tx.AssertExists([]byte(s.args[0]))
	case "assert-absent":
		r.err = tx.AssertAbsent([]byte(s.args[0]))
	case "delete-range":
		r.err = tx.DeleteRange(ctx, s.keyRange())
	case "savepoint":
		tx.savepoints = append(tx.savepoints, tx.Savepoint())
	case "undo":
		if len(tx.savepoints) > 0 {
			r.err = tx.savepoints[s.at%len(tx.savepoints)].Rollback()
		}
	case "lock", "get-for-update", "batch-get-for-update":
		tx.lock(ctx, r)
	case "mark", "release", "writes", "writes-since", "writes-before", "exists", "advance":
		tx.engineCall(ctx, r)
	case "commit":
		r.commit, r.err = tx.Commit(ctx)
		delete(p.txns, s.who)
	case "rollback":
		r.err = tx.Rollback(ctx)
		delete(p.txns, s.who)
	default:
		read(ctx, tx, r, p.scanLoopBody(s, tx))
	}
	if r.lockFailed() {
		_ = tx.Rollback(ctx)
		delete(p.txns, s.who)
	}
}

// scanLoopBody returns the function that a scan loop calls for each pair. The function can change the pair's region. In
// a transaction it can also delete the pair or write the next key.
func (p *player) scanLoopBody(s *step, tx *openTxn) func(app.KV) error {
	return func(kv app.KV) error {
		for _, verb := range []string{"split", "merge", "transfer"} {
			if s.has(verb + "-each") {
				p.changeCluster(nil, &step{who: "cluster", verb: verb, args: []string{string(kv.Key)}, at: len(kv.Key)})
			}
		}
		switch {
		case s.has("delete-each"):
			return tx.Delete(kv.Key)
		case s.has("copy-each"):
			return tx.Put(key.Next(kv.Key), []byte(copied))
		}
		return nil
	}
}

// copied is the value that a scan loop writes.
const copied = "copy"
