// Package dumpmodel loads, dumps and restores transactional keys on a simulated cluster. It checks these sentences of
// package dump:
//
//   - "An interrupted load has written only keys with the input's values, even if its process was killed, so repeating
//     the call finishes the load."
//   - "Atomic writes all pairs in one [app.Pipelined] transaction, so that all or none of them are loaded."
//   - "Transactional keys are read at one timestamp, under a GC barrier, so the dump is a snapshot however long it
//     takes."
//   - Of a load with Replace: "After a failure or a crash, each key therefore has its old value or the input's, and
//     repeating the call finishes it."
package dumpmodel

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/tests/support/simmodel"
)

// writesEach is the number of writes that a writer attempts.
const writesEach = 8

// Run loads an empty range, dumps it beside two writers, and replaces the range with that dump. Each of these jobs is a
// process that faults can kill, and is repeated until it succeeds. Some runs have GC, and a dump that outlasts the GC
// life time. All calls go through clients from open.
//
// Writes are numbered, and the number of the last one determines the contents of the range.
func Run(w *simtest.World, open func(name string) *app.Client) {
	// A batch of a load has all, five, two or one of these values. The largest also occupy several of its writers.
	r := &run{w: w, open: open, coding: simmodel.OneOf[coding](w, 1, 1, 400, 400, 800, 800, 800, 4000)}
	first := plan{From: empty, To: 0, Atomic: w.Choose(2) == 1}
	input := r.setUp(open("set-up"), first)
	w.Always("each key has its old value or the input's", r.invariant)
	span := simmodel.OneOf(w, time.Second, 10*time.Second, simmodel.GCDelay)
	if span == simmodel.GCDelay {
		simmodel.ServeGC(w, open)
	}
	w.Go("operator", func(context.Context) error {
		r.load("load", input, first, dump.LoadOptions{})
		r.do("admit-writers", func(ctx context.Context, db *app.Client) error {
			return db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Delete([]byte(planKey)) })
		})
		saved, count := r.dumpBesideWriters(span)
		restore := plan{To: count, Atomic: w.Choose(2) == 1}
		r.do("stop-writers", func(ctx context.Context, db *app.Client) error { return fence(ctx, db, restore) })
		r.load("restore", saved, restore, dump.LoadOptions{Replace: true})
		return nil
	})
	w.WaitFor(span+5*time.Minute, simmodel.Bound)
}

// run is one call of [Run].
type run struct {
	coding
	w    *simtest.World
	open simmodel.Open
	// acknowledged is the number of a write whose commit has returned.
	acknowledged atomic.Int64
}

// setUp leaves the range empty, and returns the input of the first load: a dump, or only its rows.
func (r *run) setUp(db *app.Client, first plan) string {
	w, ctx := r.w, r.w.Context()
	changes := changesOf(0)
	w.NoErr(db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return r.store(tx, changes) }))
	var text strings.Builder
	_, err := dump.Write(ctx, db, &text, dump.WriteOptions{Range: dataRange})
	w.NoErr(err)
	for key := range changes {
		changes[key] = ""
	}
	w.NoErr(db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
		return errors.Join(r.store(tx, changes), announce(tx, first))
	}))
	return simmodel.OneOf(w, text.String(), text.String(), rowsOf(text.String()))
}

func announce(tx *app.Txn, p plan) error {
	value, _ := json.Marshal(p) // it cannot fail
	return tx.Put([]byte(planKey), value)
}

// fence announces a load over the current version. It rewrites the count, so that a write whose outcome is still
// unknown cannot commit later.
func fence(ctx context.Context, db *app.Client, p plan) error {
	return db.Update(ctx, func(ctx context.Context, tx *app.Txn) (err error) {
		if p.From, err = readCount(ctx, tx); err != nil {
			return err
		}
		return errors.Join(tx.Put([]byte(countKey), []byte(strconv.Itoa(p.From))), announce(tx, p))
	})
}

func readCount(ctx context.Context, tx *app.Txn) (int, error) {
	value, err := tx.Get(ctx, []byte(countKey))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(string(value))
}

// start starts a process that repeats a job until it succeeds, and returns a function that waits for that.
//
// [dump.ErrNotEmpty] is not final, because a late write of a killed load can create a key during the next load.
func (r *run) start(name string, job simmodel.Job) (wait func()) {
	done, finish := context.WithCancel(r.w.Context())
	simmodel.Process(r.w, r.open, name, func(ctx context.Context, db *app.Client) error {
		if done.Err() != nil { // the process was killed as it succeeded
			return nil
		}
		err := simmodel.Repeat(ctx, func() error {
			err := job(ctx, db)
			if err != nil {
				r.w.Logf("%s has failed: %v", name, err)
			}
			return err
		}, dump.ErrFormat, dump.ErrKind, app.ErrNotFound)
		if err == nil && ctx.Err() == nil {
			finish()
		}
		return err
	})
	return func() { <-done.Done() }
}

func (r *run) do(name string, job simmodel.Job) { r.start(name, job)() }

// load loads an input from a file or a pipe, and compares the range with it. It may cancel the first call early.
func (r *run) load(name, input string, p plan, opts dump.LoadOptions) {
	w := r.w
	opts.Atomic = p.Atomic
	opts.Parallel = simmodel.OneOf(w, 3, 1, 0)
	opts.RegionSize = simmodel.OneOf(w, 0, int64(r.coding)*int64(labelSize)*8)
	isPipe := w.Choose(3) == 1
	var cancels atomic.Bool
	cancels.Store(w.Choose(2) == 1)
	r.do(name, func(ctx context.Context, db *app.Client) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		if cancels.Swap(false) {
			defer time.AfterFunc(time.Millisecond<<w.Choose(8), cancel).Stop()
		}
		var reader io.Reader = strings.NewReader(input)
		if isPipe {
			reader = bytes.NewBufferString(input)
		}
		report, err := dump.Load(ctx, db, reader, opts)
		if err != nil {
			return err
		}
		require.EqualValues(w, len(version(p.To)), report.Keys, "the report of a load has the wrong number of keys")
		require.Equal(w, report.Keys, report.Written+report.Existing, "the report of a load does not add up")
		w.Sometimes("a load finds the keys of an interrupted one", !opts.Replace && report.Existing > 0)
		w.Sometimes("a load deletes keys", report.Deleted > 0)
		return nil
	})
	r.do("check-"+name, func(ctx context.Context, db *app.Client) error {
		pairs, err := simmodel.Pairs(ctx, db, dataRange)
		if err == nil {
			require.NoError(w, r.decode(pairs).checkOneOf(p.To), "the range differs from the input of a load")
		}
		return err
	})
}

// dumpBesideWriters returns a dump whose output has stalled until the end of span, and its version.
func (r *run) dumpBesideWriters(span time.Duration) (saved string, count int) {
	w, end := r.w, time.Now().Add(span)
	pause := func() { time.Sleep(span * time.Duration(w.Choose(100)) / 50 / writesEach) }
	var writers []func()
	for i := range 2 {
		writers = append(writers, r.start(fmt.Sprint("writer-", i), func(ctx context.Context, db *app.Client) error {
			for range writesEach {
				_ = r.write(ctx, db) // the count shows the outcome
				pause()
			}
			return nil
		}))
	}
	pause()
	opts := dump.WriteOptions{Range: dataRange, Parallel: simmodel.OneOf(w, 1, 2, 0)}
	r.do("dump", func(ctx context.Context, db *app.Client) error {
		out, before := &stalledOutput{until: end}, int(r.acknowledged.Load())
		if _, err := dump.Write(ctx, db, out, opts); err != nil {
			// A fault can delay the barrier until GC has passed. Once the dump has begun, the barrier protects it.
			passed := errors.Is(err, app.ErrTooOld) && !errors.Is(err, dump.ErrBarrierLost)
			require.False(w, passed && out.text.Len() > 0, "GC has passed a dump: %v", err)
			return err
		}
		got, err := r.parse(out.text.String())
		w.NoErr(err)
		require.NoError(w, got.checkOneOf(got.count()), "a dump is not a snapshot")
		require.GreaterOrEqual(w, got.count(), before, "a dump lacks a write that was committed before it began")
		w.Sometimes("a write commits during a dump", int(r.acknowledged.Load()) > got.count())
		saved = out.text.String()
		count = got.count()
		return nil
	})
	for _, wait := range writers {
		wait()
	}
	return saved, count
}

// write makes the next write.
func (r *run) write(ctx context.Context, db *app.Client) error {
	var last int
	err := db.Update(ctx, func(ctx context.Context, tx *app.Txn) (err error) {
		if last, err = readCount(ctx, tx); err != nil {
			return err
		}
		return r.store(tx, changesOf(last+1))
	})
	if err == nil {
		r.acknowledged.Store(int64(last + 1))
	}
	return err
}

// stalledOutput accepts nothing until a given time. A dump writes its first line before it reads its pairs.
type stalledOutput struct {
	until time.Time
	text  strings.Builder
}

// Write implements [io.Writer].
func (o *stalledOutput) Write(p []byte) (int, error) {
	time.Sleep(time.Until(o.until))
	return o.text.Write(p)
}
