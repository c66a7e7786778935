package run

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/load"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// The shape of a run beside that of a seed, in which clients of another kind leave transactions in every state.
const (
	foreignTime  = 20 * time.Second
	foreignUsers = 2
	// foreignSeeds is the distance of the seeds that have such a run beside their own.
	foreignSeeds = 4
)

// foreignFaults cost no call its answer: whatever a transaction has left, its locks end.
var foreignFaults = sim.FaultsOf(sim.FaultDuplicate, sim.FaultLateDuplicate, sim.FaultSplit, sim.FaultTransfer,
	sim.FaultOracleGap, sim.FaultOracleSlow)

// groups are sets of keys in several regions. Every transaction writes one value to all keys of a group, so that each
// snapshot shows it as a whole.
var groups = [][][]byte{
	{[]byte("a1"), []byte("a2"), []byte("n1"), []byte("z1")}, {[]byte("a3"), []byte("n2"), []byte("n3"), []byte("z2")},
}

// foreignKind is how a foreign transaction locks its keys, and commits.
type foreignKind uint8

const (
	foreignPipelined foreignKind = iota
	foreignPessimistic
	// foreignPessimisticAsync is committed by its prewrites.
	foreignPessimisticAsync
	// foreignForced locks keys whatever their newest versions are.
	foreignForced
	// foreignShared has all locks but that of the primary together with others, and writes nothing.
	foreignShared
	foreignOptimistic
	foreignAsync
	numForeignKinds
)

var foreignKindNames = [numForeignKinds]string{
	"pipelined transaction", "pessimistic transaction", "pessimistic transaction with async commit",
	"transaction with forced locks", "transaction with shared locks", "optimistic transaction",
	"optimistic transaction with async commit",
}

// String returns the name.
func (k foreignKind) String() string { return foreignKindNames[k] }

// foreigner is a client that speaks TiKV's protocol by itself, and may stop after any request.
type foreigner struct {
	world  *sim.World
	client *sim.Client
	task   *sim.Task
	answer ports.Event
	// answered: answer belongs to the last request.
	answered bool
	keys     [][]byte
	value    []byte
	start    ports.Timestamp
	began    ports.Instant
	ttl      uint64
}

// mixture is what such a run came to.
type mixture struct {
	wrong []string
	// left counts the transactions of each kind that stopped before they had ended.
	left [numForeignKinds]uint64
}

func (r *mixture) report(format string, args ...any) {
	r.wrong = append(r.wrong, "foreign transactions: "+fmt.Sprintf(format, args...))
}

// mix runs a world with clients of both kinds.
func mix(seed uint64, trace io.Writer, opts ...app.ClientOption) *mixture {
	r := &mixture{}
	chooser := sim.NewSwarm(seed, foreignFaults)
	w, err := sim.New(sim.Config{
		Chooser: chooser, Faults: chooser.Faults(), Splits: [][]byte{[]byte("m"), []byte("x")}, Trace: trace,
	})
	if err != nil {
		r.report("%v", err)
		return r
	}
	defer w.Close()
	o := observe(w)
	if seed/foreignSeeds%2 == 1 {
		opts = append(opts, app.FastCommits())
	}
	db, _, err := embed.Tasks(w, "own", seed, opts...)
	if err != nil {
		r.report("%v", err)
		return r
	}
	end, running := w.Now().Add(foreignTime), 0
	during := func(name string, step func(*sim.Task)) {
		running++
		w.Go(name, func(t *sim.Task) {
			for w.Now() < end {
				step(t)
			}
			running--
		})
	}
	for i := range foreignUsers {
		during(fmt.Sprint("own", i), func(t *sim.Task) {
			r.use(w, db, groups[w.Choose(sim.SiteWorkload, len(groups))])
			t.Sleep(time.Duration(w.Choose(sim.SiteWorkload, 50)) * time.Millisecond)
		})
	}
	client := w.Client("foreign")
	foreign := func(t *sim.Task) {
		f := &foreigner{
			world: w, client: client, task: t, keys: slices.Clone(groups[w.Choose(sim.SiteWorkload, len(groups))]),
			ttl: uint64([]int{1, 300, 1000}[w.Choose(sim.SiteWorkload, 3)]),
		}
		if kind, left := f.transact(); left {
			r.left[kind]++
		}
		t.Sleep(time.Duration(w.Choose(sim.SiteWorkload, 20)) * 200 * time.Millisecond)
	}
	during("foreign", foreign)
	if w.Run(end.Add(2*load.CallTimeout), func() bool { return running == 0 }); running > 0 {
		r.report("a call has not come back")
		return r
	}
	if w.Heal(); seed/foreignSeeds%3 == 0 {
		r.collect(w, db, foreign)
	}
	r.settle(w, db)
	for _, wrong := range slices.Concat(o.violations, o.invariants.Wrong(), o.invariants.AtRest()) {
		r.report("%s", wrong)
	}
	return r
}

// use reads a group in one of several ways, or writes it. Nothing is in the way but locks, whose lives end.
func (r *mixture) use(w *sim.World, db *app.Client, group [][]byte) {
	ctx, cancel := embed.Context(w, load.CallTimeout)
	defer cancel()
	how := w.Choose(sim.SiteWorkload, 5)
	if how >= 3 {
		opts := []app.TxnOption{app.Pessimistic()}
		value := fmt.Append(nil, "own", w.Now())
		err := db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			if _, err := tx.BatchGet(ctx, group); err != nil {
				return err
			}
			for _, k := range group {
				if err := tx.Put(k, value); err != nil {
					return err
				}
			}
			return nil
		}, opts[:how-3]...)
		if err != nil {
			r.report("a write failed: %v", err)
		}
		return
	}
	snap, err := db.Snapshot(ctx)
	if err != nil {
		r.report("no timestamp: %v", err)
		return
	}
	r.same(ctx, snap, group, how)
}

// same reads a group, whose keys must all have the same value or none.
func (r *mixture) same(ctx context.Context, snap *app.Snapshot, group [][]byte, how int) {
	found, n := map[string]int{}, 0
	add := func(value []byte) { found[string(value)], n = found[string(value)]+1, n+1 }
	switch how {
	case 0:
		pairs, err := snap.BatchGet(ctx, group)
		if err != nil {
			r.report("a batch get failed: %v", err)
			return
		}
		for _, kv := range pairs {
			add(kv.Value)
		}
	case 1:
		for _, k := range group {
			value, err := snap.Get(ctx, k)
			if err != nil && !errors.Is(err, app.ErrNotFound) {
				r.report("a get failed: %v", err)
				return
			}
			if err == nil {
				add(value)
			}
		}
	default:
		for kv, err := range snap.Scan(ctx) {
			if err != nil {
				r.report("a scan failed: %v", err)
				return
			}
			if slices.ContainsFunc(group, func(k []byte) bool { return string(k) == string(kv.Key) }) {
				add(kv.Value)
			}
		}
	}
	if len(found) > 1 || n != 0 && n != len(group) {
		r.report("at %d a transaction is there in part: %v", snap.TS(), found)
	}
}

// collect lets the client collect garbage while dead foreign transactions have locks, and while it goes on reading and
// writing one group.
func (r *mixture) collect(w *sim.World, db *app.Client, foreign func(*sim.Task)) {
	collector := w.Go("collector", func(t *sim.Task) {
		for range 3 {
			foreign(t)
		}
		t.Sleep(time.Minute + time.Second)
		report, err := db.Admin().GC(context.Background(), time.Minute)
		if err != nil {
			r.report("no garbage was collected: %v", err)
		}
		if slices.ContainsFunc(w.Locks(), func(l ports.Lock) bool { return l.StartTS < report.SafePoint }) {
			r.report("a lock is older than the safe point")
		}
		w.Compact()
	})
	user := w.Go("user", func(t *sim.Task) {
		for ; !collector.Done(); t.Sleep(5 * time.Second) {
			r.use(w, db, groups[0])
		}
	})
	if !w.Run(w.Now().Add(time.Hour), user.Done) {
		r.report("a collection has not come back")
	}
}

// settle reads everything until no lock is left but those that block no reader.
func (r *mixture) settle(w *sim.World, db *app.Client) {
	left := func() int {
		return slices.IndexFunc(w.Locks(), func(l ports.Lock) bool {
			return !l.Pessimistic() && l.Kind != ports.KindLock && len(l.Shared) == 0
		})
	}
	done := false
	w.Go("settle", func(t *sim.Task) {
		for range 10 {
			ctx, cancel := embed.Context(w, load.CallTimeout)
			if snap, err := db.Snapshot(ctx); err == nil {
				for _, group := range groups {
					r.same(ctx, snap, group, w.Choose(sim.SiteWorkload, 3))
				}
			}
			cancel()
			if t.Sleep(time.Second); left() < 0 {
				break
			}
		}
		if i := left(); i >= 0 {
			l := w.Locks()[i]
			r.report("the lock of %d on %q is still there", l.StartTS, l.Key)
		}
		done = true
	})
	if w.Run(w.Now().Add(10*load.CallTimeout), func() bool { return done }); !done {
		r.report("a read has not come back")
	}
}

// Post implements [ports.Sink].
func (f *foreigner) Post(ev ports.Event) {
	if ev.Reply != nil {
		ev.Reply = f.copyOf(ev.Reply)
	}
	f.answer, f.answered = ev, true
	f.task.Unpark()
}

// await waits for an answer. The task may be woken for other reasons, too.
func (f *foreigner) await() {
	for !f.answered {
		f.task.Park()
	}
	f.answered = false
}

// copyOf keeps what a foreign client uses of a reply, which is lent.
func (f *foreigner) copyOf(reply ports.Reply) ports.Reply {
	switch r := reply.(type) {
	case *ports.PrewriteReply:
		return &ports.PrewriteReply{
			ReplyHeader: ports.ReplyHeader{Fault: r.Fault}, Errors: slices.Clone(r.Errors), MinCommitTS: r.MinCommitTS,
		}
	case *ports.PessimisticLockReply:
		return &ports.PessimisticLockReply{
			ReplyHeader: ports.ReplyHeader{Fault: r.Fault}, Errors: slices.Clone(r.Errors),
		}
	case *ports.FlushReply:
		return &ports.FlushReply{ReplyHeader: ports.ReplyHeader{Fault: r.Fault}, Errors: slices.Clone(r.Errors)}
	case *ports.TxnHeartBeatReply:
		return &ports.TxnHeartBeatReply{ReplyHeader: ports.ReplyHeader{Fault: r.Fault}}
	case *ports.CommitReply:
		return &ports.CommitReply{ReplyHeader: ports.ReplyHeader{Fault: r.Fault}, Err: r.Err}
	}
	return reply
}

// stops decides whether the client dies here, perhaps after some heartbeats.
func (f *foreigner) stops() bool {
	if f.world.Choose(sim.SiteWorkload, 8) != 0 {
		return false
	}
	for range max(0, f.world.Choose(sim.SiteWorkload, 12)-8) {
		f.task.Sleep(time.Duration(f.ttl) * time.Millisecond / 2)
		f.send(f.keys[0], &ports.TxnHeartBeatRequest{Primary: f.keys[0], StartTS: f.start, AdviseLockTTL: f.ttl + f.age()})
	}
	return true
}

// timestamp asks PD.
func (f *foreigner) timestamp() ports.Timestamp {
	f.client.Timestamp(f.client.Now().Add(load.CallTimeout), ports.Tok{}, f)
	f.await()
	return f.answer.TS
}

// send sends a request for a key to the leader of its region, and returns the reply; nil if there is none that counts.
func (f *foreigner) send(at []byte, req ports.Request) ports.Reply {
	name := key.Codec{}.RegionKey(nil, at)
	for range 5 {
		for _, r := range f.world.Regions() {
			leader, ok := r.Peer(r.Leader)
			if !ok || !r.Range.Contains(name) {
				continue
			}
			to := ports.Endpoint{Store: leader.Store}
			for _, s := range f.world.Stores() {
				if s.ID == leader.Store {
					to.Address = s.Address
				}
			}
			hdr := ports.Header{Region: r.RegionVersion, Peer: leader, IsRetry: f.answer.Reply != nil}
			f.client.Submit(to, &hdr, req, f.client.Now().Add(load.CallTimeout), ports.Tok{}, f)
			f.await()
			if f.answer.Kind == ports.EventReply && f.answer.Reply.Region() == nil {
				return f.answer.Reply
			}
			break
		}
		const pause = 10 // milliseconds, which the life of a lock gains
		f.task.Sleep(pause * time.Millisecond)
		switch q := req.(type) {
		case *ports.PrewriteRequest:
			q.TTL += pause
		case *ports.FlushRequest:
			q.TTL += pause
		}
	}
	return nil
}

// transact runs one transaction, and reports whether it stopped before the end.
func (f *foreigner) transact() (kind foreignKind, left bool) {
	f.began = f.client.Now()
	f.start = f.timestamp()
	f.value = fmt.Append(nil, "foreign", f.start)
	// Any key can be the primary.
	i := f.world.Choose(sim.SiteWorkload, len(f.keys))
	f.keys[0], f.keys[i] = f.keys[i], f.keys[0]
	switch kind = foreignKind(f.world.Choose(sim.SiteWorkload, int(numForeignKinds))); {
	case kind == foreignPipelined:
		return kind, f.pipelined()
	case kind < foreignOptimistic:
		return kind, f.locked(kind)
	}
	return kind, f.prewritten(kind, 0)
}

// locked takes pessimistic locks, and prewrites the keys.
func (f *foreigner) locked(kind foreignKind) (left bool) {
	forUpdate := f.timestamp()
	for i, k := range f.keys {
		if f.stops() {
			return true
		}
		lock := ports.KindPessimisticLock
		if i > 0 && kind == foreignShared {
			lock = ports.KindSharedPessimisticLock
		}
		r, ok := f.send(k, &ports.PessimisticLockRequest{
			Mutations: []ports.Mutation{{Kind: lock, Key: k}}, Primary: f.keys[0], StartTS: f.start, TTL: f.ttl + f.age(),
			ForUpdateTS: forUpdate, IsFirstLock: i == 0, WaitTimeout: -1, MinCommitTS: forUpdate + 1,
			ForceLock: kind == foreignForced,
		}).(*ports.PessimisticLockReply)
		if !ok || len(r.Errors) > 0 {
			return true
		}
	}
	return f.prewritten(kind, forUpdate)
}

// age is the time since the start of the transaction, in milliseconds.
func (f *foreigner) age() uint64 { return uint64(f.client.Now().Sub(f.began).Milliseconds()) }

// prewritten writes the keys one by one, in any order but for the primary of a pessimistic transaction.
func (f *foreigner) prewritten(kind foreignKind, forUpdate ports.Timestamp) (left bool) {
	least, async := f.start+1, kind == foreignAsync || kind == foreignPessimisticAsync
	for _, k := range f.shuffled(forUpdate != 0) {
		if f.stops() {
			return true
		}
		q := &ports.PrewriteRequest{
			Mutations: []ports.Mutation{f.mutation(kind, k)}, Primary: f.keys[0], StartTS: f.start, TTL: f.ttl + f.age(),
			TxnSize: uint64(len(f.keys)), MinCommitTS: max(f.start, forUpdate) + 1, UseAsyncCommit: async,
		}
		if forUpdate != 0 {
			q.ForUpdateTS, q.Actions = forUpdate, []ports.PessimisticAction{ports.DoPessimisticCheck}
		}
		if async && string(k) == string(f.keys[0]) {
			q.Secondaries = f.keys[1:]
		}
		r, ok := f.send(k, q).(*ports.PrewriteReply)
		if async && f.world.Choose(sim.SiteWorkload, 3) == 1 {
			f.repeat(k, q)
		}
		if !ok || len(r.Errors) > 0 {
			return true
		}
		if least = max(least, r.MinCommitTS); async && r.MinCommitTS == 0 {
			return true // the store has written plain locks; the client dies of it
		}
	}
	if !async {
		least = f.timestamp()
	}
	return f.commit(least, f.keys)
}

// lateSender is the name of the clients that deliver what another one has sent earlier.
const lateSender = "late"

// repeat lets a request arrive once more, up to five seconds later, as an attempt does that its client has given up.
// The network doubles no prewrite that can commit.
func (f *foreigner) repeat(at []byte, req ports.Request) {
	f.world.Go("late", func(t *sim.Task) {
		t.Sleep(10 * time.Millisecond << f.world.Choose(sim.SiteWorkload, 10))
		late := foreigner{world: f.world, client: f.world.Client(lateSender), task: t}
		late.send(at, req)
		late.client.Close()
	})
}

// mutation is what a transaction does to a key.
func (f *foreigner) mutation(kind foreignKind, k []byte) ports.Mutation {
	switch {
	case kind != foreignShared:
		return ports.Mutation{Key: k, Value: f.value}
	case string(k) == string(f.keys[0]):
		return ports.Mutation{Kind: ports.KindLock, Key: k}
	}
	return ports.Mutation{Kind: ports.KindSharedLock, Key: k}
}

// shuffled returns the keys in another order.
func (f *foreigner) shuffled(primaryFirst bool) [][]byte {
	keys := slices.Clone(f.keys)
	for i := len(keys) - 1; i > 0 && !primaryFirst; i-- {
		j := f.world.Choose(sim.SiteWorkload, i+1)
		keys[i], keys[j] = keys[j], keys[i]
	}
	return keys
}

// pipelined sends the keys to the stores as a transaction does that grows beyond its buffer.
func (f *foreigner) pipelined() (left bool) {
	for i, k := range f.keys {
		if f.stops() {
			return true
		}
		r, ok := f.send(k, &ports.FlushRequest{
			Mutations: []ports.Mutation{{Key: k, Value: f.value}}, Primary: f.keys[0], StartTS: f.start,
			MinCommitTS: f.start + 1, Generation: uint64(i + 1), TTL: f.ttl + f.age(),
		}).(*ports.FlushReply)
		if !ok || len(r.Errors) > 0 {
			return true
		}
	}
	return f.commit(f.timestamp(), f.keys)
}

// commit commits the primary and then the other keys, as far as the client gets.
func (f *foreigner) commit(at ports.Timestamp, keys [][]byte) (left bool) {
	for i, k := range keys {
		for range 2 { // it stops here more often than elsewhere
			if f.stops() {
				return true
			}
		}
		r, ok := f.send(k, &ports.CommitRequest{
			Keys: [][]byte{k}, Primary: f.keys[0], StartTS: f.start, CommitTS: at, IsPrimary: i == 0,
		}).(*ports.CommitReply)
		if !ok || r.Err != nil {
			return true
		}
	}
	return false
}
