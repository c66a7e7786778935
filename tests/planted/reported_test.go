package planted

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/lease"
)

var reported = []program{
	{name: "cleanup", test: cleanupAfterTimeout},
	{name: "unlock", test: repeatedUnlock},
	{name: "latewrite", test: overtakenPut, raw: true},
	{name: "cursor", test: skippedEvents},
	{name: "checkpoint", test: earlyCheckpoint},
	{name: "register", test: registeredOnce},
	{name: "takeover", test: earlyTakeover},
	{name: "defaults", test: defaultsAfterError},
	{name: "resync", test: mergedResync},
	{name: "replay", test: partialReplay},
}

// The bug: when the assignment of an address ends in an error, its handle is removed, although the address may be
// assigned. Nothing can release such an address.
// https://github.com/projectcalico/calico/issues/5203
func cleanupAfterTimeout(w *simtest.World, db *tikvx.Client, bug bool) {
	assign := func(ctx context.Context, pod string, address []byte) error {
		handle := key("handle/", pod)
		if err := put(ctx, db, handle, address); err != nil {
			return err
		}
		err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Insert(address, key(pod)) })
		if err == nil || !bug && tikvx.OutcomeOf(err) == tikvx.Unknown {
			return err
		}
		undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = db.Update(undo, func(_ context.Context, tx *tikvx.Txn) error { return tx.Delete(handle) })
		return err
	}

	w.Always("each address has a handle", func(data map[string][]byte) error {
		for _, k := range slices.Sorted(maps.Keys(data)) {
			if strings.HasPrefix(k, "address/") && string(data["handle/"+string(data[k])]) != k {
				return fmt.Errorf("WRONG: %s is assigned, and has no handle", k)
			}
		}
		return nil
	})
	callers(w, "node", 3, func(ctx context.Context, i, j int) {
		_ = assign(ctx, fmt.Sprint("pod-", i, "-", j), key("address/10.0.", i, ".", j))
	})
	w.Wait()
}

// The bug: an unlock deletes the lock by its name, so its repetition after a lost reply ends a later acquisition.
// https://github.com/etcd-io/etcd/issues/22082
func repeatedUnlock(w *simtest.World, _ *tikvx.Client, bug bool) {
	lock := func(ctx context.Context, db *tikvx.Client, token int) error {
		return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			switch holder, err := read(ctx, tx, key("mutex")); {
			case err != nil || holder == token:
				return err
			case holder != 0:
				return errors.New("the lock is taken")
			}
			return tx.Put(key("mutex"), key(token))
		})
	}
	unlock := func(ctx context.Context, db *tikvx.Client, token int) error {
		return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			if !bug {
				if holder, err := read(ctx, tx, key("mutex")); err != nil || holder != token {
					return err
				}
			}
			return tx.Delete(key("mutex"))
		})
	}

	var inside atomic.Int32
	for i := range 3 {
		name := fmt.Sprint("deployer-", i)
		db := w.Client(name)
		w.Go(name, func(ctx context.Context) error {
			for j := range 5 {
				token := 1 + 5*i + j
				if err := persist(ctx, func(ctx context.Context) error { return lock(ctx, db, token) }); err != nil {
					return err
				}
				if inside.Add(1) > 1 {
					w.Errorf("WRONG: %s holds the lock together with another deployer", name)
				}
				time.Sleep(300 * time.Millisecond) // the deployment
				inside.Add(-1)
				if err := persist(ctx, func(ctx context.Context) error { return unlock(ctx, db, token) }); err != nil {
					return err
				}
				time.Sleep(100 * time.Millisecond)
			}
			return nil
		})
	}
	w.Wait()
}

// The bug: a key's only writer puts without a condition, so an attempt that has timed out can replace a later value.
// https://github.com/etcd-io/etcd/issues/13433
func overtakenPut(w *simtest.World, db *tikvx.Client, bug bool) {
	raw := db.Raw(tikvx.Atomic())
	publish := func(ctx context.Context, k []byte, version int) error {
		if bug {
			return raw.Put(ctx, k, key(version))
		}
		// If the comparison fails, an earlier attempt has published this version.
		_, err := raw.CompareAndSwap(ctx, k, key(version-1), key(version))
		return err
	}
	verify := func(ctx context.Context, k []byte, version int) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if v, err := raw.Get(ctx, k); err == nil && number(v) != version {
			w.Errorf("WRONG: %s is %s after %d was published", k, v, version)
		}
	}

	for i := range 3 {
		w.NoErr(raw.Put(w.Context(), key("version/", i), key(0)))
	}
	for i := range 3 {
		w.Go(fmt.Sprint("publisher-", i), func(ctx context.Context) error {
			k := key("version/", i)
			for j := range 5 {
				if err := persist(ctx, func(ctx context.Context) error { return publish(ctx, k, j+1) }); err != nil {
					return err
				}
				time.Sleep(200 * time.Millisecond)
				verify(ctx, k, j+1)
			}
			return nil
		})
	}
	w.Wait()
	time.Sleep(time.Minute)
	for i := range 3 {
		verify(w.Context(), key("version/", i), 5)
	}
}

// The bug: an event's position is the start of its transaction, so a slow commit lands behind the reader's cursor.
// https://github.com/zitadel/zitadel/pull/12703
func skippedEvents(w *simtest.World, db *tikvx.Client, bug bool) {
	record := func(ctx context.Context, event string) error {
		return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			position := uint64(tx.StartTS())
			if !bug {
				n, err := read(ctx, tx, key("head"))
				if err != nil {
					return err
				}
				if err := tx.Put(key("head"), key(n+1)); err != nil {
					return err
				}
				position = uint64(n)
			}
			return tx.Put(fmt.Appendf(nil, "event/%020d", position), key(event))
		})
	}
	var cursor []byte
	projected := map[string]bool{}
	project := func(ctx context.Context) error {
		return db.View(ctx, func(ctx context.Context, s *tikvx.Snapshot) error {
			for kv, err := range s.Scan(ctx, tikvx.Prefix(key("event/")), tikvx.After(cursor)) {
				if err != nil {
					return err
				}
				projected[string(kv.Value)], cursor = true, kv.Key
			}
			return nil
		})
	}

	callers(w, "server", 3, func(ctx context.Context, i, j int) {
		_ = record(ctx, fmt.Sprint("signup-", i, "-", j))
		time.Sleep(200 * time.Millisecond)
	})
	callers(w, "projector", 1, func(ctx context.Context, _, _ int) {
		_ = project(ctx)
		time.Sleep(300 * time.Millisecond)
	})
	w.Wait()
	events := stored(w, db, "event/")
	w.NoErr(project(w.Context()))
	for _, event := range slices.Sorted(maps.Values(events)) {
		if !projected[event] {
			w.Errorf("WRONG: the projection has skipped %s", event)
		}
	}
}

// The bug: a replicator saves its checkpoint before it executes a schema change downstream, and a restart skips that.
// https://github.com/pingcap/tiflow/issues/1260
func earlyCheckpoint(w *simtest.World, _ *tikvx.Client, bug bool) {
	var downstream [8]atomic.Bool // executing an entry twice does no harm
	execute := func(ctx context.Context, entry int) error {
		time.Sleep(100 * time.Millisecond)
		if err := ctx.Err(); err != nil {
			return err
		}
		downstream[entry].Store(true)
		return nil
	}
	changesSchema := func(entry int) bool { return entry%4 == 2 }

	w.Process("replicator", func(ctx context.Context, db *tikvx.Client) error {
		save := func(ctx context.Context, entry int) error {
			return persist(ctx, func(ctx context.Context) error {
				return put(ctx, db, key("checkpoint"), key(entry+1))
			})
		}
		next := 0
		err := persist(ctx, func(ctx context.Context) error {
			return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) (err error) {
				next, err = read(ctx, tx, key("checkpoint"))
				return err
			})
		})
		for entry := next; err == nil && entry < len(downstream); entry++ {
			first, second := execute, save
			if bug && changesSchema(entry) {
				first, second = save, execute
			}
			if err = first(ctx, entry); err == nil {
				err = second(ctx, entry)
			}
		}
		return err
	})
	w.Wait()
	for entry := range downstream {
		if !downstream[entry].Load() {
			w.Errorf("WRONG: entry %d was never executed downstream", entry)
		}
	}
}

// The bug: a peer registers when it starts, and not again after an outage has ended its lease.
// https://github.com/coreos/torus/issues/252
func registeredOnce(w *simtest.World, db *tikvx.Client, bug bool) {
	announce := func(ctx context.Context, db *tikvx.Client, peer int) {
		for ; ctx.Err() == nil; time.Sleep(time.Second) {
			l, err := lease.Acquire(ctx, db, key("peer/", peer), lease.TTL(30*time.Second))
			if err != nil {
				continue
			}
			lost := l.Context().Done()
			if bug {
				lost = nil
			}
			select {
			case <-ctx.Done():
			case <-lost:
			}
			release, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
			_ = l.Release(release) // after an error the record expires
			cancel()
		}
	}
	listed := func() (n int) {
		s, err := db.Snapshot(w.Context())
		w.NoErr(err)
		for _, err := range lease.List(w.Context(), s, key("peer/")) {
			w.NoErr(err)
			n++
		}
		return n
	}

	running, stop := context.WithCancel(w.Context())
	defer stop()
	var announcers sync.WaitGroup
	peers := []*tikvx.Client{w.Client("ada"), w.Client("bob")}
	for i, db := range peers {
		announcers.Go(func() {
			announce(running, db, i)
		})
	}
	callers(w, "peer", len(peers), func(ctx context.Context, i, j int) {
		_ = put(ctx, peers[i], key("block/", i, "/", j), key("stored"))
		time.Sleep(3 * time.Second)
	})
	w.Wait()
	n := 0
	for try := 0; try < 3 && n != len(peers); try++ {
		time.Sleep(40 * time.Second)
		n = listed()
	}
	if n != len(peers) {
		w.Errorf("WRONG: %d peers are running, and %d are registered", len(peers), n)
	}
	stop()
	announcers.Wait()
}

// The bug: one operator's clock sets the expiry of a maintenance lock, and another one's clock judges it.
// https://github.com/FoundationDB/fdb-kubernetes-operator/issues/241
func earlyTakeover(w *simtest.World, _ *tikvx.Client, bug bool) {
	const term, needed = 10 * time.Second, 8 * time.Second
	type grant struct{ cluster, actual time.Time } // only for the check
	acquire := func(ctx context.Context, db *tikvx.Client, wall func() time.Time) (g grant, err error) {
		err = db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			expiry, err := read(ctx, tx, key("maintenance"))
			if err != nil {
				return err
			}
			now := tx.StartTS().Time()
			if bug {
				now = wall()
			}
			if now.UnixMilli() < int64(expiry) {
				return errors.New("the lock is taken")
			}
			g = grant{cluster: tx.StartTS().Time(), actual: time.Now()}
			return tx.Put(key("maintenance"), key(now.Add(term).UnixMilli()))
		})
		return g, err
	}

	sites := []string{"east", "west"}
	grants := make([][]grant, len(sites))
	for i, site := range sites {
		db, wall := w.Client(site), w.Clock(site)
		w.Go(site, func(ctx context.Context) error {
			for range 15 {
				call, cancel := context.WithTimeout(ctx, time.Second)
				if g, err := acquire(call, db, wall); err == nil {
					grants[i] = append(grants[i], g)
				}
				cancel()
				time.Sleep(time.Second)
			}
			return nil
		})
	}
	w.Wait()
	for _, east := range grants[0] {
		for _, west := range grants[1] {
			// PD's clock can step too, so a term is short only if it is short by both measures.
			if gap := max(east.cluster.Sub(west.cluster).Abs(), east.actual.Sub(west.actual).Abs()); gap < needed {
				w.Errorf("WRONG: a lock for %v was taken over after %v", term, gap)
			}
		}
	}
}

// The bug: a starting service writes a setting's default whenever it fails to read the setting.
// https://github.com/deis/deis/issues/1210
func defaultsAfterError(w *simtest.World, db *tikvx.Client, bug bool) {
	setDefault := func(ctx context.Context, db *tikvx.Client, k []byte) error {
		lookup, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if _, err := db.Get(lookup, k); err == nil {
			return nil
		}
		write, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return db.Update(write, func(_ context.Context, tx *tikvx.Txn) error {
			if bug {
				return tx.Put(k, key("default"))
			}
			return tx.Insert(k, key("default"))
		})
	}

	fill(w, db, "setting/", 2, 42)
	w.Always("the operator's settings stay", func(data map[string][]byte) error {
		for _, k := range []string{"setting/0", "setting/1"} {
			if number(data[k]) != 42 {
				return fmt.Errorf("WRONG: the operator has set %s to 42, and it is %q", k, data[k])
			}
		}
		return nil
	})
	for i := range 3 {
		w.Process(fmt.Sprint("router-", i), func(ctx context.Context, db *tikvx.Client) error {
			for j := range 5 {
				_ = setDefault(ctx, db, key("setting/", j)) // the next start tries again
			}
			return nil
		})
	}
	w.Wait()
}

// The bug: a watcher that starts over adds the new listing to its table, and keeps what was deleted in the gap.
// https://github.com/cilium/cilium/issues/24740
func mergedResync(w *simtest.World, db *tikvx.Client, bug bool) {
	var (
		mu      sync.Mutex
		table   = map[string]string{}
		through tikvx.Timestamp
	)
	follow := func(ctx context.Context, db *tikvx.Client) {
		for ctx.Err() == nil {
			for batch, err := range db.Follow(ctx, tikvx.PrefixRange(key("backend/")), 0) {
				if err != nil {
					break
				}
				mu.Lock()
				if batch.Reset && !bug {
					clear(table)
				}
				for _, c := range batch.Changes {
					if c.Deleted {
						delete(table, string(c.Key))
					} else {
						table[string(c.Key)] = string(c.Value)
					}
				}
				through = batch.Through
				mu.Unlock()
			}
			select {
			case <-ctx.Done():
			case <-time.After(time.Second):
			}
		}
	}

	fill(w, db, "backend/old/", 10, 8080)
	go follow(w.Context(), w.Client("balancer"))
	callers(w, "rollout", 2, func(ctx context.Context, i, j int) {
		_ = db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
			return errors.Join(tx.Delete(key("backend/old/", 5*i+j)), tx.Put(key("backend/new/", 5*i+j), key(8080)))
		})
		time.Sleep(time.Second)
	})
	w.Wait()
	time.Sleep(time.Minute)
	mu.Lock()
	defer mu.Unlock()
	// Each replacement is atomic, so every complete copy has ten backends.
	if through != 0 && len(table) != 10 {
		w.Errorf("WRONG: the balancer has %d backends in place of 10", len(table))
	}
}

// The bug: a driver that retries an aborted commit replays the transaction's statements, but not its buffered writes.
// https://github.com/googleapis/go-sql-spanner/pull/463
func partialReplay(w *simtest.World, db *tikvx.Client, bug bool) {
	type statement func(context.Context, *tikvx.Txn) error
	attempt := func(ctx context.Context, run statement, buffered *[]tikvx.KV) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		tx, err := db.Begin(ctx)
		if err != nil {
			return err
		}
		defer tx.Rollback(ctx)
		if err := run(ctx, tx); err != nil {
			return err
		}
		for _, kv := range *buffered {
			if err := tx.Put(kv.Key, kv.Value); err != nil {
				return err
			}
		}
		if bug {
			*buffered = nil
		}
		_, err = tx.Commit(ctx)
		return err
	}
	commit := func(ctx context.Context, run statement, buffered ...tikvx.KV) (err error) {
		for range 3 {
			if err = attempt(ctx, run, &buffered); err == nil || !tikvx.Retryable(err) {
				break
			}
		}
		return err
	}

	w.Always("each charge has an order", func(data map[string][]byte) error {
		charges, orders := 0, 0
		for k, v := range data {
			if strings.HasPrefix(k, "charges/") {
				charges += number(v)
			} else if strings.HasPrefix(k, "order/") {
				orders++
			}
		}
		if charges != orders {
			return fmt.Errorf("WRONG: %d charges for %d orders", charges, orders)
		}
		return nil
	})
	for i := range 3 {
		charge := func(ctx context.Context, tx *tikvx.Txn) error { return add(ctx, tx, key("charges/", i), 1) }
		w.Go(fmt.Sprint("customer-", i), func(ctx context.Context) error {
			for j := range 5 {
				_ = commit(ctx, charge, tikvx.KV{Key: key("order/", i, "/", j), Value: key("book")})
			}
			return nil
		})
	}
	w.Wait()
}
