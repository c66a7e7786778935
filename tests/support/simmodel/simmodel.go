// Package simmodel has what the models of tables, feeds and dumps share: processes, GC, and the rule of liveness.
//
// Faults can fail any call, so a model repeats a call until it succeeds. An error fails the run only if no fault
// explains it, or if it persists for [Bound] after the last fault.
package simmodel

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

const (
	// Bound is the time within which all work must finish after the last fault. It outlasts the timeouts of dropped
	// requests, and the locks and GC barriers of killed processes.
	Bound = 30 * time.Minute
	// GCDelay is a time after which [ServeGC] has usually removed an overwritten version.
	GCDelay = 7 * time.Minute

	gcLifeTime = 200 * time.Second
	// flightTime outlasts the delay of any request that is in flight when the faults end.
	flightTime = time.Minute
	backoff    = 2 * time.Second
)

// Open returns a new client of the world. Several clients can have the same name.
type Open = func(name string) *app.Client

// Job is the work of a process.
type Job = func(context.Context, *app.Client) error

// Process is [simtest.World.Process] with a client from open.
func Process(w *simtest.World, open Open, name string, main Job) {
	w.Process(name, func(ctx context.Context, _ *app.Client) error { return main(ctx, open(name)) })
}

// ServeGC runs the cluster's GC until the run ends, and that of the clients' keyspace if it has its own.
func ServeGC(w *simtest.World, open Open) {
	serve := func(db *app.Client, scope app.GCOption, allowed ...error) {
		err := db.Admin().ServeGC(w.Context(), gcLifeTime, app.Every(time.Minute), scope)
		if w.Context().Err() == nil && !isAny(err, allowed) {
			w.Errorf("GC has ended: %v", err)
		}
	}
	db := open("gc")
	go serve(db, nil)
	if db.Keyspace() != "" {
		go serve(open("keyspace-gc"), app.OwnKeyspace(), app.ErrRejected, app.ErrUnsupported)
	}
}

// Wait injects faults into the cluster for turmoil, and waits for the tasks and for their last requests.
func Wait(w *simtest.World, turmoil time.Duration) {
	w.WaitFor(turmoil, Bound)
	time.Sleep(flightTime)
}

// Repeat calls f until it succeeds, until ctx ends, or until it fails with a final error or one that no fault
// explains.
func Repeat(ctx context.Context, f func() error, final ...error) error {
	for {
		err := f()
		if err == nil || ctx.Err() != nil || isAny(err, append(final, app.ErrMisuse, app.ErrInternal, app.ErrProtocol)) {
			return err
		}
		time.Sleep(backoff)
	}
}

// Eventually is [Repeat] for the time after [Wait]. It gives up after [Bound].
func Eventually(w *simtest.World, f func() error, final ...error) error {
	ctx, cancel := context.WithTimeout(w.Context(), Bound)
	defer cancel()
	err := Repeat(ctx, f, final...)
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("not finished %v after the last fault: %w", Bound, err)
	}
	return err
}

// Pairs returns the current pairs of a range.
func Pairs(ctx context.Context, db *app.Client, r app.KeyRange) (pairs map[string][]byte, _ error) {
	err := db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
		pairs = map[string][]byte{}
		for kv, err := range s.Scan(ctx, app.Within(r)) {
			if err != nil {
				return err
			}
			pairs[string(kv.Key)] = kv.Value
		}
		return nil
	})
	return pairs, err
}

// OneOf returns a random value.
func OneOf[T any](w *simtest.World, values ...T) T { return values[w.Choose(len(values))] }

func isAny(err error, targets []error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}
