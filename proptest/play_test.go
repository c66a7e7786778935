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
	// turmoil is how long faults happen. patience exceeds it by enough for calls that have met them to succeed.
	turmoil  = 20 * time.Second
	patience = 2 * time.Minute
	// cleanup is more than clients need in the background after the last call.
	cleanup = 5 * time.Second
	// longest is more than all calls of a script can take.
	longest = 12 * time.Hour
)

// result is what a call has returned.
type result struct {
	step step
	// began and ended are the instants of the call, before and after the greatest timestamps that PD had allocated
	// then.
	began, ended  ports.Instant
	before, after ports.Timestamp
	// txn numbers the transaction of the call, from 1; ts is the timestamp at which it began, or that of a snapshot.
	txn int
	ts  ports.Timestamp
	// chosen and after are the timestamps at which the transaction was to begin, and after which to commit; 0 for none.
	chosen, later ports.Timestamp
	// reads is the timestamp at which the transaction reads after the call, keys and bytes are what it has written.
	reads       ports.Timestamp
	keys, bytes int
	err         error
	// pairs are what a read has returned, or what an update has written.
	pairs []app.KV
	// dates are the commit timestamps of the pairs, if the read returns them.
	dates  []ports.Timestamp
	commit app.Commit
	// report is that of a deletion of the client.
	report app.RangeReport
	// swap and life are the results of calls on raw keys.
	swap app.Swap
	life time.Duration
	// received is how many raw pairs scans have got from stores for it.
	received int
}

// player makes the calls of a script.
type player struct {
	w         *sim.World
	dbs       [2]*app.Client
	processes [2]*sim.Client
	setup     *setup
	txns      map[string]*openTxn
	cached    map[ports.Timestamp]*app.Snapshot
	// begun has the start of each transaction, times all timestamps at which was read, and drawn those at which a
	// transaction can begin.
	begun, times, drawn []ports.Timestamp
	results             []result
	traffic             traffic
	costs               costs
	// history is what the stores have committed in the end.
	history history
	ended   bool
}

// openTxn is a transaction that has not ended.
type openTxn struct {
	*app.Txn
	number int
	saves  []app.Savepoint
}

// newPlayer starts a cluster and its clients. The caller closes the world.
func newPlayer(s *setup, trace io.Writer) (*player, error) {
	cfg := sim.Config{
		Chooser: sim.Boring{}, Trace: trace, Disturbance: 20 * time.Millisecond, Faults: s.faults,
		RawKeys: s.raw,
	}
	if s.seed != 0 {
		cfg.Chooser = sim.NewSeeded(s.seed, s.faults)
	}
	if s.space {
		cfg.API, cfg.RawKeys, cfg.Keyspaces = sim.APIV2, false, []ports.Keyspace{{ID: space, Name: "app"}}
	}
	for _, k := range s.splits {
		cfg.Splits = append(cfg.Splits, s.stored(k))
	}
	w, err := sim.New(cfg)
	if err != nil {
		return nil, err
	}
	p := &player{
		w: w, setup: s, txns: map[string]*openTxn{}, cached: map[ports.Timestamp]*app.Snapshot{},
	}
	for i := range p.dbs {
		opts := []app.ClientOption{app.WithDefaultTimeout(patience), app.WithKnobs(s.knobs()), app.WithHooks(&p.costs)}
		if i == 0 { // a logger enables code of its own, which must not change any result
			opts = append(opts, app.WithLogger(slog.New(slog.NewTextHandler(io.Discard, nil))))
		}
		if s.fast {
			opts = append(opts, app.FastCommits())
		}
		if s.space {
			opts = append(opts, app.WithKeyspace("app"))
		}
		if p.dbs[i], p.processes[i], err = embed.Tasks(w, fmt.Sprintf("c%d", i+1), s.seed, opts...); err != nil {
			w.Close()
			return nil, err
		}
	}
	return p, nil
}

// play makes the calls of a script on a new cluster, reads everything at the end, and closes the clients.
func play(s *script, trace io.Writer) (*player, error) {
	p, err := newPlayer(&s.setup, trace)
	if err != nil {
		return nil, err
	}
	w := p.w
	defer w.Close()
	w.Watch(&p.traffic)
	w.After(w.Now().Add(turmoil), w.Heal)
	w.Go("script", func(task *sim.Task) {
		for i := range s.steps {
			p.step(task, &s.steps[i])
		}
		err = p.finish(task, s.setup.reader())
		p.ended = true
	})
	if !w.Run(w.Now().Add(longest), func() bool { return p.ended }) {
		return nil, fmt.Errorf("call %d does not return", len(p.results)+1)
	}
	if !s.setup.raw {
		p.history = historyOf(p, keysOf(p))
	}
	return p, err
}

// space is the keyspace of scripts that have one.
const space = 0x0102FF

// stored returns a key as the stores keep it.
func (s *setup) stored(k string) []byte {
	switch {
	case !s.space:
		return []byte(k)
	case s.raw:
		return []byte("r\x01\x02\xff" + k)
	}
	return []byte("x\x01\x02\xff" + k)
}

// finish reads everything in a healthy cluster, waits until the locks that it has met are resolved, and closes the
// clients.
func (p *player) finish(task *sim.Task, reader string) error {
	p.w.Heal()
	p.step(task, &step{who: reader, verb: "scan"})
	task.Sleep(cleanup)
	return p.closeClients()
}

func (p *player) closeClients() error {
	var errs []error
	for _, db := range p.dbs {
		ctx, cancel := embed.Context(p.w, patience)
		errs = append(errs, db.Close(ctx))
		cancel()
	}
	return errors.Join(errs...)
}

// reader returns who reads everything at the end.
func (s *setup) reader() string {
	if s.raw {
		return "plain"
	}
	return "now"
}

// knobs make pages and batches so small that few keys fill several.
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
		p.change(task, s)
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
	ctx, cancel := embed.Context(p.w, s.allowed())
	if s.cancel > 0 {
		p.w.After(p.w.Now().Add(s.cancel), cancel)
	}
	return ctx, cancel
}

// allowed is the time until the deadline of a call.
func (s *step) allowed() time.Duration {
	if s.within > 0 {
		return s.within
	}
	return patience
}

// change changes the cluster.
func (p *player) change(task *sim.Task, s *step) {
	if s.verb == "wait" {
		task.Sleep(s.within)
		return
	}
	if s.isOutage() {
		p.outage(s)
		return
	}
	bound := p.setup.stored(s.args[0])
	if s.verb != "split-at-bytes" && (!p.setup.raw || p.setup.space) {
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

// readSnapshot reads a snapshot: one of the present, an earlier one, or that of the greatest timestamp.
func (p *player) readSnapshot(ctx context.Context, s *step, r *result) {
	var snapshot *app.Snapshot
	switch {
	case s.who == "newest":
		snapshot = p.dbs[0].SnapshotAt(ports.MaxTimestamp)
	case s.who == "old" && len(p.times) > 0:
		snapshot = p.dbs[1].SnapshotAt(p.times[len(p.times)-1-s.at%len(p.times)])
	default:
		if snapshot, r.err = p.dbs[0].Snapshot(ctx); r.err != nil {
			return
		}
		p.times = append(p.times, snapshot.TS())
	}
	r.ts, snapshot = snapshot.TS(), p.view(snapshot, s)
	if s.has("dated") {
		readVersions(ctx, snapshot, r, p.inLoop(s, nil))
		return
	}
	read(ctx, snapshot, r, p.inLoop(s, nil))
}

// callClient makes the calls that begin and end transactions themselves.
func (p *player) callClient(ctx context.Context, s *step, r *result) {
	if s.verb == "draw" {
		if r.ts, r.err = p.dbs[0].Timestamp(ctx); r.err == nil {
			p.drawn = append(p.drawn, r.ts)
		}
		return
	}
	if s.verb == "delete-range" {
		r.report, r.err = p.dbs[0].DeleteRange(ctx, s.keyRange())
		return
	}
	// An update appends to the value of a key, and writes the result under another one, too.
	r.err = p.dbs[1].Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		p.begun = append(p.begun, tx.StartTS())
		r.txn, r.ts, r.pairs = len(p.begun), tx.StartTS(), nil
		value, err := tx.Get(ctx, []byte(s.args[0]))
		if err != nil && !errors.Is(err, app.ErrNotFound) {
			return err
		}
		value = append(value, s.args[2]...)
		r.pairs = []app.KV{{Key: []byte(s.args[0]), Value: value}}
		return errors.Join(tx.Put([]byte(s.args[0]), value), tx.Put([]byte(s.args[1]), value))
	}, app.ReportCommit(&r.commit))
}

// timestamps returns the options of a transaction that are about timestamps.
func (p *player) timestamps(ctx context.Context, s *step, r *result) []app.TxnOption {
	var opts []app.TxnOption
	if s.has("start-at") && len(p.drawn) > 0 {
		r.chosen = p.drawn[s.at%len(p.drawn)]
		opts = append(opts, app.StartAt(r.chosen))
	}
	if !s.has("commit-after") {
		return opts
	}
	if now, err := p.dbs[1].Timestamp(ctx); err == nil {
		r.later = ports.ComposeTimestamp(now.Physical()+s.wait.Milliseconds(), 0)
		opts = append(opts, app.CommitAfter(r.later))
	}
	return opts
}

// begin begins the transaction of a step.
func (p *player) begin(ctx context.Context, s *step, r *result) (*openTxn, error) {
	opts, db := p.timestamps(ctx, s, r), p.dbs[len(p.begun)%2]
	if s.has("causal") {
		opts = append(opts, app.CausalConsistency())
	}
	if s.has("two-phase") {
		opts = append(opts, app.TwoPhaseOnly())
	}
	if s.has("allow-commit") || s.has("refuse-commit") {
		opts = append(opts, app.CheckCommitTS(func(ports.Timestamp) bool { return s.has("allow-commit") }))
	}
	if s.pessimistic() {
		opts = append(opts, app.Pessimistic())
	}
	if r.chosen != 0 {
		db = p.dbs[0] // which refuses a timestamp that it has used
	}
	begun, err := db.Begin(ctx, opts...)
	if err != nil {
		return nil, err
	}
	p.begun = append(p.begun, begun.StartTS())
	p.times = append(p.times, begun.StartTS())
	tx := &openTxn{Txn: begun, number: len(p.begun)}
	p.txns[s.who] = tx
	return tx, nil
}

// callTxn makes a call of a transaction, which it begins if there is none of that name.
func (p *player) callTxn(ctx context.Context, s *step, r *result) {
	tx := p.txns[s.who]
	if tx == nil {
		if tx, r.err = p.begin(ctx, s, r); r.err != nil {
			return
		}
	}
	r.txn, r.ts = tx.number, tx.StartTS()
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
		tx.saves = append(tx.saves, tx.Savepoint())
	case "undo":
		if len(tx.saves) > 0 {
			r.err = tx.saves[s.at%len(tx.saves)].Rollback()
		}
	case "lock", "get-for-update", "batch-get-for-update":
		tx.lock(ctx, r)
	case "commit":
		r.commit, r.err = tx.Commit(ctx)
		delete(p.txns, s.who)
	case "rollback":
		r.err = tx.Rollback(ctx)
		delete(p.txns, s.who)
	default:
		read(ctx, tx, r, p.inLoop(s, tx))
	}
	if r.lockFailed() {
		_ = tx.Rollback(ctx)
		delete(p.txns, s.who)
	}
}

// inLoop returns what a loop over a scan does with each pair. It can change the region of the pair; in a transaction it
// can delete the pair, or copy it to the next key.
func (p *player) inLoop(s *step, tx *openTxn) func(app.KV) error {
	return func(kv app.KV) error {
		for _, verb := range []string{"split", "merge", "transfer"} {
			if s.has(verb + "-each") {
				p.change(nil, &step{who: "cluster", verb: verb, args: []string{string(kv.Key)}, at: len(kv.Key)})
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

// copied is the value that a loop writes.
const copied = "copy"
