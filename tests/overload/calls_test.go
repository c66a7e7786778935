package overload

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
)

// A call is one piece of a program's work. n is a random number.
type call func(ctx context.Context, db *app.Client, n int) error

type stream struct {
	tally
	r       *rig
	dbs     []*app.Client
	call    call
	timeout time.Duration
}

// calls begins a kind of calls. Those without a name are not compared.
func (r *rig) calls(name string, c call, timeout time.Duration, dbs ...*app.Client) *stream {
	if len(dbs) == 0 {
		dbs = append(dbs, r.db)
	}
	s := &stream{Name: name, r: r, dbs: dbs, call: c, timeout: timeout}
	if name != "" {
		r.streams = append(r.streams, s)
	}
	return s
}

func (s *stream) once(n int) {
	if s.r.paused != nil {
		s.r.w.Current().Sleep(s.r.paused())
	}
	ctx, cancel, start := context.Background(), func() {}, s.r.w.Now()
	if s.timeout != noDeadline {
		ctx, cancel = embed.Context(s.r.w, s.timeout)
	}
	defer cancel()
	err := s.call(ctx, s.dbs[n/regions%len(s.dbs)], n)
	s.add(s.r.w.Now().Sub(start), err)
	if err == nil {
		s.r.successes = append(s.r.successes, s.r.now())
	}
}

func (r *rig) spawn(at float64, f func()) {
	r.running++
	r.at(at, func() { r.w.Go("caller", func(*sim.Task) { f(); r.running-- }) })
}

// rate starts calls at random times, without waiting for their results.
func (s *stream) rate(perSecond, from, to float64) *stream {
	for at, random := from, s.r.newRandom(); at < to; at += random.ExpFloat64() / perSecond {
		n := random.IntN(1e9)
		s.r.spawn(at, func() { s.once(n) })
	}
	return s
}

// workers starts callers within a second, each of which makes one call after another.
func (s *stream) workers(n int, from, to float64) *stream {
	for i := range n {
		random := s.r.newRandom()
		s.r.spawn(from+float64(i)/float64(n), func() {
			for s.r.now() < to {
				s.once(random.IntN(1e9))
			}
		})
	}
	return s
}

// key returns the i-th key of call n. Neighbours lie in different regions.
func key(n, i int) []byte { return fmt.Appendf(nil, "%02d/%d/%d", (n+i)%regions, n, i) }

func found(_ []byte, err error) error {
	if errors.Is(err, app.ErrNotFound) {
		return nil
	}
	return err
}

func get(ctx context.Context, db *app.Client, n int) error { return found(db.Get(ctx, key(n, 0))) }

// batchGet reads count keys, which are step regions apart.
func batchGet(count, step int, opts ...app.SnapshotOption) call {
	return func(ctx context.Context, db *app.Client, n int) error {
		var keys [][]byte
		for i := range count {
			keys = append(keys, key(n, i*step))
		}
		snap, err := db.Snapshot(ctx, opts...)
		if err == nil {
			_, err = snap.BatchGet(ctx, keys)
		}
		return err
	}
}

func write(count, size int, opts ...app.TxnOption) call {
	return func(ctx context.Context, db *app.Client, n int) error {
		return db.Update(ctx, func(_ context.Context, tx *app.Txn) (err error) {
			for i := range count {
				err = errors.Join(err, tx.Put(key(n, i), make([]byte, size)))
			}
			return err
		}, opts...)
	}
}

var writeOne, writeTwo = write(1, 8), write(2, 8)

func lockAndWrite(ctx context.Context, db *app.Client, n int) error {
	return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		if err := found(tx.GetForUpdate(ctx, key(n, 0))); err != nil {
			return err
		}
		return tx.Put(key(n, 0), []byte("v"))
	}, app.Pessimistic())
}

// with changes the number from which a call derives its keys.
func (c call) with(f func(n int) int) call {
	return func(ctx context.Context, db *app.Client, n int) error { return c(ctx, db, f(n)) }
}

// retrying makes a call until it succeeds, at most tries times. Each try has its own keys and its own timeout.
func (r *rig) retrying(c call, tries int, timeout time.Duration) call {
	return func(_ context.Context, db *app.Client, n int) (err error) {
		for i := range tries {
			ctx, cancel := embed.Context(r.w, timeout)
			err = c(ctx, db, n+i*regions*1000)
			cancel()
			if err == nil {
				break
			}
		}
		return err
	}
}

func scan(ctx context.Context, db *app.Client, n int) error {
	snap, err := db.Snapshot(ctx)
	if err == nil {
		for _, err := range snap.Scan(ctx, app.Prefix(key(n, 0))) {
			return err
		}
	}
	return err
}
