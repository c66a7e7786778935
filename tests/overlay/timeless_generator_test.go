//go:build overlay

package overlay

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// drawnProgram is a test of a few calls, which a seed determines.
type drawnProgram struct {
	cfg              sim.Config
	bounds           sim.Bounds
	fast, ownClients bool
	tasks            []action
	// recovery, if set, replaces the first task after a kill. final, if set, runs when the tasks have ended.
	recovery, final action
}

// action is a part of a task. It returns what it has seen, in which the tasks' own values are capital letters.
type action struct {
	text string
	run  func(ctx context.Context, c caller) string
}

// caller is what an action calls: the transaction if it is in one, and otherwise the client.
type caller struct {
	w  *simtest.World
	db *app.Client
	tx *app.Txn
	// raw is set if the program uses raw keys. marks is a part of the task's outcome that survives a kill.
	raw   bool
	marks *string
}

// generator draws a program. value is what the current task writes, and sleeps the number of sleeps that are left.
type generator struct {
	*rand.Rand
	raw    bool
	sleeps int
	value  []byte
}

func oneOf[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

// drawProgram returns the program of a seed. Of ten seeds in a row, two have sleeps, three use a clock, one loses a
// message and one has a kill. Each of these multiplies the runs, so few programs combine them.
func drawProgram(seed uint64) (p drawnProgram) {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}
	kind := seed % 10
	sleeps, usesClock, loses, kills := kind == 3 || kind == 4, kind >= 5 && kind <= 7, kind == 8, kind == 9
	g.raw = g.IntN(4) == 0 || (loses || kills) && g.IntN(3) == 0
	if sleeps || g.raw && g.IntN(4) == 0 {
		g.sleeps = oneOf(g, 1, 1, 2)
	}
	p.cfg.RawKeys, p.fast, p.ownClients = g.raw, g.IntN(2) == 0, g.IntN(3) == 0
	if g.IntN(3) == 0 && !loses && !kills {
		p.cfg.Splits = [][]byte{[]byte("y")}
	}
	p.bounds = thoroughSearch
	if sleeps && g.IntN(3) == 0 {
		p.bounds = reducedSearch
	}
	g.value = []byte("A")
	switch {
	case kills:
		p.bounds.Kills = 1
		p.tasks = []action{g.task(1), g.get()}
	case loses:
		site := oneOf(g, sim.SiteReplyLost, sim.SiteRequestLost)
		p.cfg.Faults = site.Faults()
		p.bounds.Sites, p.bounds.Depth, p.bounds.Most = []sim.Site{site}, -1, 1
		p.tasks = []action{g.task(1), g.get()}
	default:
		p.tasks = []action{g.task(2), {}}
		g.value = []byte("B")
		p.tasks[1] = g.task(oneOf(g, 1, 1, 2))
	}
	if usesClock {
		i := g.IntN(len(p.tasks))
		p.tasks[i] = g.withClock(p.tasks[i])
	}
	return p
}

func (p drawnProgram) String() string {
	text := fmt.Sprintf("%+v, raw %t, split %t, fast commits %t, own clients %t",
		p.bounds, p.cfg.RawKeys, len(p.cfg.Splits) > 0, p.fast, p.ownClients)
	for _, task := range p.tasks {
		text += "\n" + task.text
	}
	if p.recovery.run != nil {
		text += "\nafter the kill: " + p.recovery.text
	}
	if p.final.run != nil {
		text += "\nat the end: " + p.final.text
	}
	return text
}

// sequence joins actions. In a transaction, it ends at the first error.
func sequence(actions ...action) action {
	var texts []string
	for _, a := range actions {
		texts = append(texts, a.text)
	}
	return action{strings.Join(texts, "; "), func(ctx context.Context, c caller) (seen string) {
		for _, a := range actions {
			seen += a.run(ctx, c) + ";"
			if c.tx != nil && hasFailed(seen) {
				break
			}
		}
		return seen
	}}
}

// hasFailed reports whether the result of an action contains an errorClass.
func hasFailed(seen string) bool { return strings.Contains(seen, "<") }

// task returns about n calls.
func (g *generator) task(n int) action {
	switch {
	case g.raw:
		return sequence(g.repeat(n, g.rawCall)...)
	case n > 1 && g.IntN(4) == 0:
		return sequence(g.transaction(n-1), g.get())
	case g.sleeps > 0 && g.IntN(3) == 0:
		return sequence(g.sleep(), g.transaction(n))
	}
	return g.transaction(n)
}

// repeat draws n actions, and in a program that sleeps puts sleeps before some.
func (g *generator) repeat(n int, draw func() action) (actions []action) {
	for range n {
		if g.sleeps > 0 && g.IntN(2) == 0 {
			actions = append(actions, g.sleep())
		}
		actions = append(actions, draw())
	}
	return actions
}

func (g *generator) sleep() action {
	g.sleeps--
	d := oneOf(g, 30*time.Millisecond, 600*time.Millisecond, 4*time.Second, 6*time.Second)
	return action{fmt.Sprint("sleep ", d), func(context.Context, caller) string {
		time.Sleep(d)
		return ""
	}}
}

func (g *generator) key() []byte { return []byte(oneOf(g, "x", "x", "x", "y")) }

func (g *generator) get() action {
	key, raw := g.key(), g.raw
	return action{"get " + string(key), func(ctx context.Context, c caller) string {
		switch {
		case raw:
			return valueOrClass(c.db.Raw().Get(ctx, key))
		case c.tx != nil:
			return valueOrClass(c.tx.Get(ctx, key))
		}
		return valueOrClass(c.db.Get(ctx, key))
	}}
}

func scanned(pairs iter.Seq2[app.KV, error]) (seen string) {
	for kv, err := range pairs {
		seen += string(kv.Key) + valueOrClass(kv.Value, err)
	}
	return seen
}

func (g *generator) rawCall() action {
	key, value := g.key(), g.value
	swapped := func(s app.Swap, err error) string { return valueOrClass(s.Previous, err) }
	return oneOf(g, g.get(), g.get(),
		action{"put " + string(key), func(ctx context.Context, c caller) string {
			return errorClass(c.db.Raw(app.Atomic()).Put(ctx, key, value))
		}},
		action{"delete " + string(key), func(ctx context.Context, c caller) string {
			return errorClass(c.db.Raw(app.Atomic()).Delete(ctx, key))
		}},
		action{"swap " + string(key), func(ctx context.Context, c caller) string {
			return swapped(c.db.Raw(app.Atomic()).CompareAndSwap(ctx, key, []byte("0"), value))
		}},
		action{"put if absent " + string(key), func(ctx context.Context, c caller) string {
			return swapped(c.db.Raw(app.Atomic()).PutIfAbsent(ctx, key, value))
		}},
		action{"scan", func(ctx context.Context, c caller) string { return scanned(c.db.Raw().Scan(ctx)) }},
	)
}

func (g *generator) read() action {
	scan := action{"scan", func(ctx context.Context, c caller) string { return scanned(c.tx.Scan(ctx)) }}
	return oneOf(g, g.get(), g.get(), scan)
}

func (g *generator) lock() action {
	key := g.key()
	how := oneOf(g, "waiting", "waiting", "at once", "briefly", "shared")
	opts := map[string][]app.LockOption{"at once": {app.NoWait()}, "briefly": {app.WaitUpTo(200 * time.Millisecond)}}
	return action{fmt.Sprintf("lock %s %s", key, how), func(ctx context.Context, c caller) string {
		if how == "shared" {
			_, err := c.tx.Lock(ctx, [][]byte{key}, app.Shared())
			return errorClass(err)
		}
		return valueOrClass(c.tx.GetForUpdate(ctx, key, opts[how]...))
	}}
}

func (g *generator) write() action {
	key, value := g.key(), g.value
	put := action{"put " + string(key), func(_ context.Context, c caller) string {
		return errorClass(c.tx.Put(key, value))
	}}
	return oneOf(g, put, put, put,
		action{"insert " + string(key), func(_ context.Context, c caller) string {
			return errorClass(c.tx.Insert(key, value))
		}},
		action{"delete " + string(key), func(_ context.Context, c caller) string { return errorClass(c.tx.Delete(key)) }},
	)
}

// transaction returns an Update, or a transaction of Begin, with n-1 reads or locks and then some writes.
func (g *generator) transaction(n int) action {
	kind, draw := oneOf(g, "optimistic", "optimistic", "serializable", "pessimistic", "pessimistic"), g.read
	opts := map[string][]app.TxnOption{"serializable": {app.Serializable()}, "pessimistic": {app.Pessimistic()}}[kind]
	if kind == "pessimistic" {
		draw = func() action { return oneOf(g, g.lock, g.lock, g.read)() }
	}
	body := sequence(append(g.repeat(n-1, draw), g.repeat(oneOf(g, 1, 1, 2), g.write)...)...)
	if g.IntN(3) == 0 {
		return action{fmt.Sprintf("%s Begin {%s}", kind, body.text), func(ctx context.Context, c caller) string {
			return runAndCommit(ctx, c.db, body, opts)
		}}
	}
	return action{fmt.Sprintf("%s Update {%s}", kind, body.text), func(ctx context.Context, c caller) (seen string) {
		err := c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			seen = body.run(ctx, caller{w: c.w, db: c.db, tx: tx})
			if hasFailed(seen) {
				return errors.New("given up")
			}
			return nil
		}, opts...)
		if err != nil {
			return errorClass(err)
		}
		return seen
	}}
}

func runAndCommit(ctx context.Context, db *app.Client, body action, opts []app.TxnOption) string {
	tx, err := db.Begin(ctx, opts...)
	if err != nil {
		return errorClass(err)
	}
	seen := body.run(ctx, caller{db: db, tx: tx})
	if hasFailed(seen) {
		return seen + errorClass(tx.Rollback(ctx))
	}
	_, err = tx.Commit(ctx)
	return seen + errorClass(err)
}

// withClock adds a use of the clock to a task. Only the runtime can report it.
func (g *generator) withClock(task action) action {
	const limit = 20 * time.Second
	get := g.get()
	timed := func(a action) action {
		return action{"stopwatch {" + a.text + "}", func(ctx context.Context, c caller) string {
			began := time.Now()
			return fmt.Sprint(a.run(ctx, c), time.Since(began) > limit)
		}}
	}
	rare := action{task.text + "; if it has seen the other's write: " + timed(get).text,
		func(ctx context.Context, c caller) string {
			seen := task.run(ctx, c)
			if strings.ContainsAny(seen, "AB") {
				seen += timed(get).run(ctx, c)
			}
			return seen
		}}
	sleeper := action{"beside a goroutine that sleeps {" + task.text + "}", func(ctx context.Context, c caller) string {
		woken := make(chan bool, 1)
		go func() {
			time.Sleep(limit)
			woken <- true
		}()
		return fmt.Sprint(task.run(ctx, c), len(woken))
	}}
	asker := action{task.text + "; ask a goroutine for the time", func(ctx context.Context, c caller) string {
		seen, late := task.run(ctx, c), make(chan bool)
		go func() { late <- time.Now().Hour() > 0 }()
		return fmt.Sprint(seen, <-late)
	}}
	return oneOf(g, timed(task), rare, rare, sleeper, asker)
}
