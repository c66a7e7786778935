//go:build overlay

package overlay

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// drawKillProgram returns a program in which a commit is killed, and an observer then meets its keys. The seeds take
// the observers in turn. Their first round has a plain two-phase commit, and the later rounds draw its kind.
func drawKillProgram(seed uint64) (p drawnProgram) {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 1))}
	observers := lockObservers()
	o := observers[seed%uint64(len(observers))]
	p.bounds, p.final = searchWithAKill, o.final
	switch first := seed < uint64(len(observers)); {
	case first && o.needsOrphan, !first && g.IntN(10) == 0:
		p.cfg.Splits = [][]byte{[]byte("y")}
		p.tasks, p.recovery = []action{conflictAtPrimary(), o.task}, sequence()
		return p
	case first && o.needsLongTTL:
		p.tasks, p.recovery = []action{largeWrite(), o.task}, sequence()
		return p
	case first:
		p.tasks, p.recovery = []action{update("two-phase", "", "x y")}, o.task
		return p
	}
	kind := oneOf(g, "two-phase", "two-phase", "two-phase", "fast", "fast", "Pessimistic", "Serializable",
		"BlockReaders", "Pipelined")
	opt := map[string]app.TxnOption{
		"Pessimistic": app.Pessimistic(), "Serializable": app.Serializable(), "BlockReaders": app.BlockReaders(),
		"Pipelined": app.Pipelined(),
	}[kind]
	p.fast = kind == "fast"
	if g.IntN(2) == 0 {
		p.cfg.Splits = [][]byte{[]byte("y")}
	}
	p.tasks = []action{update(kind, oneOf(g, "", "z"), oneOf(g, "x", "x y", "x y"), opt)}
	if g.IntN(2) == 0 {
		p.recovery = o.task
	} else { // it can also be older than the killed transaction
		p.tasks, p.recovery = append(p.tasks, o.task), sequence()
	}
	return p
}

// lockObserver is a task, and optionally a final check.
type lockObserver struct {
	task, final action
	// needsOrphan is set if the task can notice only a secondary lock whose primary was never locked.
	needsOrphan bool
	// needsLongTTL is set if the task can notice only a lock that outlasts what a pause leaves of its timeout.
	needsLongTTL bool
}

// largeWrite returns a commit whose size raises the TTL of its lock on x to six seconds.
func largeWrite() action {
	return action{"write 1 MiB to x", func(ctx context.Context, c caller) string {
		return errorClass(writeKey(ctx, c.db, "x", strings.Repeat("A", 1<<20)))
	}}
}

// conflictAtPrimary returns a commit that locks y in one region, while its primary x conflicts in another.
func conflictAtPrimary() action {
	return action{"commit x and y, with a conflict on x", func(ctx context.Context, c caller) string {
		tx, err := c.db.Begin(ctx)
		c.w.NoErr(err)
		c.w.NoErr(errors.Join(tx.Put([]byte("x"), []byte("A")), tx.Put([]byte("y"), []byte("A"))))
		c.w.NoErr(writeKey(ctx, c.db, "x", "0"))
		_, err = tx.Commit(ctx)
		return errorClass(err)
	}}
}

// lockObservers returns the calls that cannot notice a killed commit's locks, and then one for each way to notice them.
func lockObservers() []lockObserver {
	return []lockObserver{
		{task: update("plain", "x", "x")},
		{task: sequence(update("plain", "y", "y"), update("plain", "x", ""))},
		{task: action{"delete a range", func(ctx context.Context, c caller) string {
			_, err := c.db.DeleteRange(ctx, app.SingleKey([]byte("y")))
			return errorClass(err)
		}}},
		{task: getTwice("x")},
		{task: getTwice("y")},
		{task: update("FailOnLock", "", "x", app.FailOnLock())},
		{task: update("Serializable", "y", "z", app.Serializable()), needsOrphan: true},
		{task: update("CommitWithin", "", "x", app.CommitWithin(time.Second))},
		{task: action{"write with a short default timeout", func(ctx context.Context, c caller) string {
			return errorClass(writeKey(ctx, c.w.Client("hasty", app.WithDefaultTimeout(time.Second)), "x", "B"))
		}}},
		{task: action{"lock without waiting", func(ctx context.Context, c caller) string {
			return errorClass(c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				_, err := tx.Lock(ctx, [][]byte{[]byte("x")}, app.NoWait())
				return err
			}, app.Pessimistic()))
		}}},
		{task: action{"write, and read the commit timestamp", func(ctx context.Context, c caller) string {
			var commit app.Commit
			err := writeKey(ctx, c.db, "x", "B", app.ReportCommit(&commit))
			return fmt.Sprint(errorClass(err), commit.TS.Time().After(clockStart().Add(2*time.Second)))
		}}},
		{task: sequence(), final: action{"list the locks", func(ctx context.Context, c caller) (seen string) {
			for l, err := range c.db.Admin().Locks(ctx, app.KeyRange{}, ports.MaxTimestamp) {
				seen += string(l.Key) + errorClass(err)
			}
			return seen
		}}},
		{task: update("plain", "", "x"), needsLongTTL: true, final: action{"shorten x",
			func(ctx context.Context, c caller) string { return errorClass(writeKey(ctx, c.db, "x", "0")) }}},
	}
}

func getTwice(key string) action {
	get := action{"get " + key, func(ctx context.Context, c caller) string {
		return valueOrClass(c.db.Get(ctx, []byte(key)))
	}}
	return sequence(get, get)
}

// update returns an Update that reads and then writes lists of keys. It also sees whether it was retried.
func update(kind, reads, writes string, opts ...app.TxnOption) action {
	text := fmt.Sprintf("%s Update {read %s; write %s}", kind, reads, writes)
	return action{text, func(ctx context.Context, c caller) (seen string) {
		attempts := 0
		err := c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			attempts++
			r := &records{ctx: ctx, tx: tx}
			seen = ""
			for key := range strings.FieldsSeq(reads) {
				seen += r.get(key)
			}
			for key := range strings.FieldsSeq(writes) {
				r.put(key, seen+kind)
			}
			return r.err
		}, opts...)
		return fmt.Sprintf("%s%s retried:%t", seen, errorClass(err), attempts > 1)
	}}
}
