package allocs

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/prometheus"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/processor"
)

// inFlight is the number of concurrent calls in BenchmarkService.
const inFlight = 256

// keyPair has two keys that no other call in flight uses.
type keyPair [2][]byte

// BenchmarkService measures the CPU time of calls as a service makes them: with metrics, and each with its own
// goroutine and deadline. The row "nothing" is the caller's part of each other row.
func BenchmarkService(b *testing.B) {
	var c *app.Client
	var raw *app.Raw
	val := []byte(value)
	for _, row := range []struct {
		name string
		call func(context.Context, *keyPair) error
	}{
		{"nothing", func(context.Context, *keyPair) error { return nil }},
		{"get", func(ctx context.Context, keys *keyPair) error { return errorOf(c.Get(ctx, keys[0])) }},
		{"view", func(ctx context.Context, keys *keyPair) error {
			return c.View(ctx, func(ctx context.Context, s *app.Snapshot) error { return errorOf(s.Get(ctx, keys[0])) })
		}},
		{"raw-get", func(ctx context.Context, keys *keyPair) error { return errorOf(raw.Get(ctx, keys[0])) }},
		{"raw-put", func(ctx context.Context, keys *keyPair) error { return raw.Put(ctx, keys[0], val) }},
		{"update", func(ctx context.Context, keys *keyPair) error { return updatePair(ctx, c, keys) }},
		{"pessimistic", func(ctx context.Context, keys *keyPair) error { return lockAndWritePair(ctx, c, keys) }},
	} {
		b.Run(row.name, func(b *testing.B) {
			c = openRemote(b)
			raw = c.Raw()
			serve(b, row.call)
		})
	}
}

// updatePair reads and writes two keys in an optimistic transaction.
func updatePair(ctx context.Context, c *app.Client, keys *keyPair) error {
	return c.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		for _, key := range keys {
			old, err := tx.Get(ctx, key)
			if err != nil {
				return err
			}
			if err := tx.Put(key, old); err != nil {
				return err
			}
		}
		return nil
	})
}

// lockAndWritePair locks and writes two keys, one after the other, in a pessimistic transaction.
func lockAndWritePair(ctx context.Context, c *app.Client, keys *keyPair) error {
	return c.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		for i, key := range keys {
			if _, err := tx.Lock(ctx, keys[i:i+1]); err != nil {
				return err
			}
			if err := tx.Put(key, key); err != nil {
				return err
			}
		}
		return nil
	}, app.Pessimistic())
}

// serve keeps inFlight calls running, and reports the process's CPU time per call.
func serve(b *testing.B, call func(context.Context, *keyPair) error) {
	free := make(chan *keyPair, inFlight)
	for i := range inFlight {
		free <- &keyPair{fmt.Appendf(nil, "account/%05d/a", i), fmt.Appendf(nil, "account/%05d/b", i)}
	}
	b.ReportAllocs()
	begin := processor.Time()
	for b.Loop() {
		keys := <-free
		go func() {
			if err := handle(call, keys); err != nil {
				b.Error(err)
			}
			free <- keys
		}()
	}
	for range inFlight {
		<-free
	}
	b.ReportMetric(float64(processor.Time()-begin)/float64(b.N), "cpu-ns/op")
}

// handle makes a call with a deadline, beneath the 3 KiB of stack that a server's own frames take.
func handle(call func(context.Context, *keyPair) error, keys *keyPair) error {
	var frames [3 << 10]byte
	keepOnStack(frames[:])
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return call(ctx, keys)
}

// remoteCluster is a stub cluster whose responses are posted by another goroutine, so that each call waits for them.
// It commits in one phase when it is asked to.
type remoteCluster struct {
	*stubCluster
	responses chan response
}

type response struct {
	event ports.Event
	sink  ports.Sink
}

func (w remoteCluster) Submit(_ ports.Endpoint, _ *ports.Header, req ports.Request, _ ports.Instant, tok ports.Tok,
	sink ports.Sink) {
	ev := w.reply(req, tok)
	if prewrite, ok := req.(*ports.PrewriteRequest); ok && prewrite.TryOnePC {
		ev.Reply.(*ports.PrewriteReply).OnePCCommitTS = w.nextTimestamp(1)
	}
	w.responses <- response{ev, sink}
}

func (w remoteCluster) Timestamp(_ ports.Instant, tok ports.Tok, sink ports.Sink) {
	w.responses <- response{ports.Event{Kind: ports.EventTimestamp, Tok: tok, TS: w.nextTimestamp(1)}, sink}
}

// openRemote returns a client of a new remoteCluster, with metrics and the real clock. It merges no requests, because
// the number of merged ones would depend on the machine's load.
func openRemote(b *testing.B) *app.Client {
	w := remoteCluster{newStubCluster(1), make(chan response, 4*inFlight)}
	timers := clock.New()
	var reader sync.WaitGroup
	reader.Go(func() {
		for r := range w.responses {
			r.sink.Post(r.event)
		}
	})
	c, err := app.New(app.Ports{Network: w, Oracle: w, Placement: w, Timers: timers},
		app.WithHooks(prometheus.New()), app.WithoutMergedReads(), app.WithoutMergedWrites())
	require.NoError(b, err)
	b.Cleanup(func() {
		require.NoError(b, c.Close(context.Background()))
		timers.Close()
		close(w.responses)
		reader.Wait()
	})
	return c
}

func errorOf(_ []byte, err error) error { return err }

//go:noinline
func keepOnStack([]byte) {}
