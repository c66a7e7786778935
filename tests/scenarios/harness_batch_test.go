package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// batchFunc is a function for Batch or Update.
type batchFunc = func(context.Context, *app.Txn) error

var errOwn = errors.New("the function's own error")

// batchCluster is a cluster whose regions meet at "m" and "z". Its client for batches is named "batcher".
type batchCluster struct {
	*cluster
	batcher *app.Client
	// prewrites lists the keys of each prewrite that the batcher has sent.
	prewrites [][]string
}

func newBatchCluster(t *testing.T, opts ...app.ClientOption) *batchCluster {
	return newBatchClusterWith(t, sim.Config{}, opts...)
}

func newBatchClusterWith(t *testing.T, config sim.Config, opts ...app.ClientOption) *batchCluster {
	c := &batchCluster{cluster: newClusterWith(t, config, "m", "z")}
	c.batcher, _ = c.client("batcher", append([]app.ClientOption{app.WithKnobs(sm.DefaultKnobs())}, opts...)...)
	c.onPrewrite(func(x *sim.Exchange) {
		var keys []string
		for _, m := range x.Request.(*ports.PrewriteRequest).Mutations {
			keys = append(keys, string(m.Key))
		}
		c.prewrites = append(c.prewrites, keys)
	})
	return c
}

// onPrewrite intercepts the batcher's prewrites, except those of turnKey.
func (c *batchCluster) onPrewrite(f func(*sim.Exchange)) {
	intercept(c.w, "batcher", ports.VerbPrewrite, func(x *sim.Exchange) {
		if string(x.Request.(*ports.PrewriteRequest).Mutations[0].Key) != turnKey {
			f(x)
		}
	})
}

func (c *batchCluster) sleep(d time.Duration) { c.w.Current().Sleep(d) }

// pause returns a function that takes the given time.
func (c *batchCluster) pause(d time.Duration) batchFunc {
	return func(context.Context, *app.Txn) error { c.sleep(d); return nil }
}

// together calls Batch with each function, so that the calls form one batch, in this order. It returns their errors.
func (c *batchCluster) together(fns ...batchFunc) []error {
	c.t.Helper()
	calls := make([]func(context.Context) error, len(fns))
	for i, fn := range fns {
		calls[i] = func(ctx context.Context) error { return c.batcher.Batch(ctx, queued(fn)) }
	}
	return c.behindLoneCall(calls...)
}

// turnKey is the key for which the calls of behindLoneCall queue. It is never stored.
const turnKey = "~turn"

// queued returns a function whose first run only deletes turnKey, and whose other runs call fn.
func queued(fn batchFunc) batchFunc {
	isQueued := false
	return func(ctx context.Context, tx *app.Txn) error {
		if isQueued {
			return fn(ctx, tx)
		}
		isQueued = true
		return tx.Delete(b(turnKey))
	}
}

// behindLoneCall starts each call as a task, while a lone call of Batch holds turnKey. It returns their errors.
func (c *batchCluster) behindLoneCall(calls ...func(context.Context) error) []error {
	c.t.Helper()
	errs := make([]error, len(calls))
	tasks := []*sim.Task{c.start(func(ctx context.Context) {
		_ = c.batcher.Batch(ctx, queued(failWith(nil))) // it fails only if a call closes
	})}
	for i, call := range calls {
		tasks = append(tasks, c.start(func(ctx context.Context) { errs[i] = call(ctx) }))
	}
	c.await(tasks...)
	return errs
}

// within returns a call of Batch with its own timeout.
func (c *batchCluster) within(timeout time.Duration, fn batchFunc) func(context.Context) error {
	return func(context.Context) error {
		ctx, cancel := embed.Context(c.w, timeout)
		defer cancel()
		return c.batcher.Batch(ctx, fn)
	}
}

// keepCalling lets several tasks each make a number of calls in a row, which must succeed. It returns the time that
// they need.
func (c *batchCluster) keepCalling(
	callers, each int, call func(ctx context.Context, caller, n int) error,
) time.Duration {
	c.t.Helper()
	began, errs := c.w.Now(), []error(nil)
	var tasks []*sim.Task
	for caller := range callers {
		tasks = append(tasks, c.start(func(ctx context.Context) {
			for n := range each {
				errs = append(errs, call(ctx, caller, n))
			}
		}))
	}
	c.await(tasks...)
	require.NoError(c.t, errors.Join(errs...))
	return c.w.Now().Sub(began)
}

// prewritesOf counts the batcher's prewrites that contain all the given keys.
func (c *batchCluster) prewritesOf(keys ...string) (n int) {
	for _, sent := range c.prewrites {
		if !slices.ContainsFunc(keys, func(k string) bool { return !slices.Contains(sent, k) }) {
			n++
		}
	}
	return n
}

// addOne returns a function that increments the numbers at the given keys.
func addOne(keys ...string) batchFunc {
	return func(ctx context.Context, tx *app.Txn) error {
		for _, key := range keys {
			value, err := tx.Get(ctx, b(key))
			if err != nil && !errors.Is(err, app.ErrNotFound) {
				return err
			}
			n, _ := strconv.Atoi(string(value))
			if err := tx.Put(b(key), fmt.Append(nil, n+1)); err != nil {
				return err
			}
		}
		return nil
	}
}

// setPairs returns a function that puts pairs, given as "key=value".
func setPairs(pairs ...string) batchFunc {
	return func(_ context.Context, tx *app.Txn) error { return putPairs(tx, pairs...) }
}

// insertKey returns a function that inserts a key with the value "new".
func insertKey(key string) batchFunc {
	return func(_ context.Context, tx *app.Txn) error { return tx.Insert(b(key), b("new")) }
}

func failWith(err error) batchFunc { return func(context.Context, *app.Txn) error { return err } }

// inSequence returns a function that calls each function, until one fails.
func inSequence(fns ...batchFunc) batchFunc {
	return func(ctx context.Context, tx *app.Txn) (err error) {
		for i := 0; i < len(fns) && err == nil; i++ {
			err = fns[i](ctx, tx)
		}
		return err
	}
}

// countingRuns returns a function that counts its runs, and calls fn.
func countingRuns(runs *int, fn batchFunc) batchFunc {
	return func(ctx context.Context, tx *app.Txn) error {
		*runs++
		return fn(ctx, tx)
	}
}

// recovered returns the error of a call, or the error with which it has panicked.
func recovered(call func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %w", p.(error))
		}
	}()
	return call()
}

// silence drops the requests of all clients that have a key in [from, to).
func (c *batchCluster) silence(from, to string, verb ports.Verb) {
	c.w.Intercept(verb, func(x *sim.Exchange) {
		rng, keys := keyRange(from, to), ports.KeysOf(x.Request)
		if !keys.All(func(key []byte) bool { return !rng.Contains(key) }) {
			x.Drop()
		}
	})
}
