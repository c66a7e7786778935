package run

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// Parameters of the contender scenario, in which unequal transactions on a healthy cluster compete for the same keys.
// They are slow or quick, near or far, and of any kind. Each call that follows the manual must finish.
const (
	// farTrip is the round trip of the far client. slowWork is how long a slow transaction works between its reads and
	// its writes.
	farTrip, slowWork = 20 * time.Millisecond, 150 * time.Millisecond
	// roundTime is the time in which one transaction of a crowd usually commits, on average.
	roundTime = 30 * farTrip
	// turnTime is the time in which a transaction that locks its keys usually commits, however long others keep writing
	// them.
	turnTime = 5 * time.Second
	// counters is the number of keys that the continuous writers increment.
	counters = 3
)

// contenderScenario is one run of the scenario.
type contenderScenario struct {
	*trial
	// near has no delay, and far has farTrip.
	near, far *app.Client
}

// contender is one call of Update, which must commit.
type contender struct {
	name    string
	db      *app.Client
	options []app.TxnOption
	usual   time.Duration
	body    func(context.Context, *sim.Task, *app.Txn) error
}

func runContenders(t *trial) {
	w := t.start(setup{Splits: byteKeys("counter/1", "seat/", "t"), clients: defaultLimits})
	r := &contenderScenario{trial: t}
	r.near, _ = t.open("near")
	r.far, _ = t.open("far")
	w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
		if x.Client == "far" {
			half := farTrip/4 + farTrip/2*time.Duration(w.Choose(sim.SiteWorkload, 16))/16
			x.Delay(half)
			x.OnReply(func(ports.Reply) { x.Delay(half) })
		}
	})
	if t.has("crowd", 2) {
		r.startCrowd(t.has("reads by key", 2))
	} else {
		r.startStreams()
	}
	t.awaitTasks(usualTime)
}

// startCrowd starts serializable transactions that each read a range and insert into it, so that only one of any
// concurrent group can commit. They may also write a common key, as their primary or as a secondary. With byKey, they
// get each key of the range instead of scanning it. Their retries then do not lock the common key first.
func (r *contenderScenario) startCrowd(byKey bool) {
	w := r.world
	size, common := draw(w, 8, 16), draw(w, "", "count", "count", "total")
	unequal := draw(w, false, true)
	for i := range size {
		c := contender{name: fmt.Sprint("seat/", i), db: r.far, options: []app.TxnOption{app.Serializable()}}
		c.usual = time.Duration(size) * roundTime
		var work time.Duration
		if unequal {
			c.db, work = draw(w, r.far, r.far, r.near), draw(w, 0, 0, slowWork)
			c.options = append(c.options, draw(w, nil, nil, app.Pessimistic()))
			c.usual += time.Duration(size) * slowWork
		}
		c.body = func(ctx context.Context, task *sim.Task, tx *app.Txn) error {
			seats, err := countSeats(ctx, tx, size, byKey)
			if err == nil && common != "" {
				err = tx.Put([]byte(common), fmt.Append(nil, seats+1))
			}
			task.Sleep(work)
			return errors.Join(err, tx.Put([]byte(c.name), []byte("taken")))
		}
		r.enter(&c, 0)
	}
}

// countSeats returns how many of size seats are taken.
func countSeats(ctx context.Context, tx *app.Txn, size int, byKey bool) (int, error) {
	if !byKey {
		seats, err := scanKeys(ctx, tx, "seat/")
		return len(seats), err
	}
	keys := make([][]byte, size)
	for i := range keys {
		keys[i] = fmt.Append(nil, "seat/", i)
	}
	seats, err := tx.BatchGet(ctx, keys)
	return len(seats), err
}

// startStreams starts two quick writers on the near client, which increment the counters until all other contenders
// have returned. The three other contenders may be slow and far, and lock what they read, as the manual advises for hot
// keys. Each of them may instead write a counter without reading it, or write a key of its own in a pipelined
// transaction.
func (r *contenderScenario) startStreams() {
	w := r.world
	keys := byteKeys("counter/0", "counter/1", "counter/2")[:draw(w, 1, counters)]
	for i := range 3 {
		work := draw(w, 0, slowWork)
		c := contender{name: fmt.Sprint("locker", i), db: draw(w, r.far, r.far, r.near), usual: turnTime}
		c.options = []app.TxnOption{app.Pessimistic(), draw(w, nil, app.Serializable())}
		c.body = func(ctx context.Context, task *sim.Task, tx *app.Txn) error {
			return incrementAll(ctx, task, tx, keys, work)
		}
		switch plain := c.body; draw(w, "plain", "statement", "range", "blind", "pipelined") {
		case "statement":
			c.body = func(ctx context.Context, task *sim.Task, tx *app.Txn) error {
				return tx.Statement(ctx, func(ctx context.Context) error { return plain(ctx, task, tx) })
			}
		case "range":
			c.body = func(ctx context.Context, task *sim.Task, tx *app.Txn) error { return sumCounters(ctx, task, tx, work) }
		case "blind":
			c.body = func(_ context.Context, task *sim.Task, tx *app.Txn) error {
				task.Sleep(work)
				return tx.Put(keys[0], []byte("0"))
			}
		case "pipelined":
			c.options = []app.TxnOption{app.Pipelined(), app.BufferSize(1)}
			c.body = func(ctx context.Context, task *sim.Task, tx *app.Txn) error {
				err := errors.Join(tx.Put([]byte("counter/"+c.name), []byte("0")), tx.Flush(ctx))
				task.Sleep(work)
				return err
			}
		}
		r.enter(&c, 100*time.Millisecond)
	}
	for i := range 2 {
		options := draw(w, nil, []app.TxnOption{app.Pessimistic()}, []app.TxnOption{app.Serializable()})
		pause := draw(w, 5*time.Millisecond, 20*time.Millisecond)
		w.Go(fmt.Sprint("stream", i), func(task *sim.Task) {
			for n := i; r.running > 0; n++ {
				r.update(task, &contender{
					name: task.Name(), db: r.near, options: options, usual: turnTime,
					body: func(ctx context.Context, task *sim.Task, tx *app.Txn) error {
						return incrementAll(ctx, task, tx, keys[n%len(keys):][:1], 0)
					},
				})
				task.Sleep(pause)
			}
		})
	}
}

// incrementAll locks the counters, sleeps for work, and increments them.
func incrementAll(ctx context.Context, task *sim.Task, tx *app.Txn, keys [][]byte, work time.Duration) error {
	pairs, err := tx.BatchGetForUpdate(ctx, keys)
	task.Sleep(work)
	for i := 0; i < len(keys) && err == nil; i++ {
		value, _ := pairs.Get(keys[i])
		n, _ := strconv.Atoi(string(value)) // an absent counter is 0
		err = tx.Put(keys[i], fmt.Append(nil, n+1))
	}
	return err
}

// sumCounters follows the manual's advice for a slow reader of a range: it scans only the keys, and then reads their
// values with BatchGetForUpdate. It writes the number of counters to the key "total".
func sumCounters(ctx context.Context, task *sim.Task, tx *app.Txn, work time.Duration) error {
	keys, err := scanKeys(ctx, tx, "counter/")
	if err != nil {
		return err
	}
	pairs, err := tx.BatchGetForUpdate(ctx, keys)
	if err != nil {
		return err
	}
	task.Sleep(work)
	return tx.Put([]byte("total"), fmt.Append(nil, len(pairs)))
}

func scanKeys(ctx context.Context, tx *app.Txn, prefix string) (keys [][]byte, _ error) {
	for kv, err := range tx.Scan(ctx, app.Prefix([]byte(prefix)), app.KeysOnly()) {
		if err != nil {
			return nil, err
		}
		keys = append(keys, kv.Key)
	}
	return keys, nil
}

func byteKeys(keys ...string) (list [][]byte) {
	for _, k := range keys {
		list = append(list, []byte(k))
	}
	return list
}

// enter runs a contender after a delay.
func (r *contenderScenario) enter(c *contender, delay time.Duration) {
	r.spawn(c.name, func(task *sim.Task) {
		task.Sleep(delay)
		r.update(task, c)
	})
}

func (r *contenderScenario) update(task *sim.Task, c *contender) {
	runs := 0
	r.must(c.name, c.usual, func(ctx context.Context) error {
		return c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			runs++
			r.observer.markIf(MarkContended, runs > 1)
			return c.body(ctx, task, tx)
		}, c.options...)
	})
}
