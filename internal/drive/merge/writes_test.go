package merge

import (
	"fmt"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/raw"
	"github.com/tikvx/tikvx/ports"
)

func put(key string) *ports.RawPutRequest {
	return &ports.RawPutRequest{Key: []byte(key), Value: []byte(key), ForCAS: true}
}

func batchPut(keys ...string) *ports.RawBatchPutRequest {
	q := &ports.RawBatchPutRequest{ForCAS: true}
	for _, key := range keysOf(keys...) {
		q.Pairs = append(q.Pairs, ports.KV{Key: key, Value: key})
	}
	return q
}

// newWritingRig returns a rig whose store has slowed from 1 ms to about 40 ms, with 8 unanswered puts.
func newWritingRig(t *testing.T) (r *rig, unanswered []*call) {
	r = newRig(t)
	r.background = put("other")
	r.serve(1, ms)
	r.serve(40, 40*ms)
	return r, r.admitMany(8, put("k"))
}

func (c *call) cancel() raw.Cancellation { return c.ticket.Cancel(ports.Tok{Gen: 7}, c) }

func (c *call) kinds() (list []ports.EventKind) {
	for _, ev := range c.events {
		list = append(list, ev.Kind)
	}
	return list
}

func TestWritesShareTheReplyAndItsExpense(t *testing.T) {
	r, _ := newWritingRig(t)
	r.header.StaleRead, r.header.IsRetry = true, true
	calls, batch := r.merge(put("b"), put("a"))
	require.Equal(t, batchPut("a", "b"), batch.req)
	require.True(t, batch.hdr.StaleRead)
	lease, fault := &countedLease{}, &ports.RegionFault{Kind: ports.FaultStaleCommand}
	r.reply(batch, &ports.RawWriteReply{Fault: fault, Of: ports.VerbRawBatchPut}, lease)
	require.Empty(t, r.take())
	for _, c := range calls {
		ev := c.events[0]
		require.Equal(t, &ports.RawWriteReply{Fault: fault, Of: ports.VerbRawPut}, ev.Reply)
		require.NotSame(t, fault, ev.Reply.Region())
		require.Equal(t, 2, ev.Lease.(ports.Metered).Expense().Shared)
		require.Zero(t, lease.releases)
		ev.Lease.Release()
	}
	require.Equal(t, 1, lease.releases)
}

func TestFullBatchOfWritesLeavesAtOnce(t *testing.T) {
	r, _ := newWritingRig(t)
	r.admitMany(maxWrites-1, put("hot"))
	require.Empty(t, r.take())
	r.admitMany(1, put("hot"))
	sent := r.take()
	require.Len(t, sent, 1)
	require.Equal(t, batchPut("hot"), sent[0].req)
}

func TestReplyOfAnotherCommandLeavesWritesUnknown(t *testing.T) {
	r, _ := newWritingRig(t)
	calls, batch := r.merge(put("a"), put("b"))
	lease := &countedLease{}
	r.reply(batch, &ports.RawWriteReply{Of: ports.VerbRawBatchDelete}, lease)
	require.Equal(t, []ports.EventKind{ports.EventLost}, calls[1].kinds())
	require.Equal(t, 1, lease.releases)
}

func TestEachHeaderFieldIsKeptOrKeepsAWriteAlone(t *testing.T) {
	for i := range reflect.TypeFor[ports.Header]().NumField() {
		r, _ := newWritingRig(t)
		setNonZero(reflect.ValueOf(&r.header).Elem().Field(i))
		r.admitMany(8, put("k"))
		r.advance(20 * ms)
		r.header.IsRetry = false
		for _, s := range r.take() {
			require.Equal(t, r.header, s.hdr)
		}
	}
}

func TestWritesWaitOnlyAtAStoreThatHasHadAQueue(t *testing.T) {
	r := newRig(t)
	r.background = put("other")
	r.serve(40, 24*ms)
	joins := func() bool {
		calls := r.admitMany(9, put("k"))
		require.False(t, slices.ContainsFunc(calls[:8], (*call).joined))
		if !calls[8].joined() {
			r.advance(24 * ms)
			r.finish(calls...)
			return false
		}
		r.advance(2*ms + 400*time.Microsecond) // a tenth of the latency
		batches := r.take()
		require.Len(t, batches, 1)
		r.advance(22 * ms)
		r.finish(calls[:8]...)
		r.reply(batches[0], &ports.RawWriteReply{Of: ports.VerbRawPut}, nil)
		return true
	}
	require.False(t, joins())
	r.serve(40, 100*ms)
	r.serve(1, 24*ms)
	require.True(t, joins())
	r.serve(int(memory/(24*ms)), 24*ms)
	require.False(t, joins())
}

// The store has never had a queue, and has had no time to answer the burst.
func TestBurstAtAnIdleDistantStoreWaitsLessThanATenth(t *testing.T) {
	r := newRig(t)
	r.background = put("other")
	r.serve(40, 24*ms)
	r.advance(time.Second)
	r.admitMany(longLane+8, put("k"))
	r.advance(2*ms + 400*time.Microsecond)
	require.Len(t, r.take(), 1)
}

// A write of k stays unanswered, while those of another key take 40 ms.
func TestContendedKeyStaysOutOfTheBatchesOfOthers(t *testing.T) {
	r, unanswered := newWritingRig(t)
	r.finish(unanswered[1:]...)
	r.serve(40, 40*ms)
	others := r.admitMany(7, put("other"))
	contended := r.admit(put("k"), time.Minute)
	require.False(t, contended.joined())
	_, batch := r.merge(put("a"), put("b"))
	require.Equal(t, batchPut("a", "b"), batch.req)

	r.reply(batch, &ports.RawWriteReply{Of: ports.VerbRawBatchPut}, nil)
	r.finish(append(others, unanswered[0], contended)...)
	require.Empty(t, contended.ticket.store.pending)
}

// The store rejects a newer write of k, while an older one stays unanswered.
func TestKeyStaysContendedAfterARejectedWrite(t *testing.T) {
	r, unanswered := newWritingRig(t)
	r.finish(unanswered[1:]...)
	r.serve(40, 40*ms)
	busy := &ports.RawWriteReply{Fault: &ports.RegionFault{Kind: ports.FaultServerIsBusy}}
	r.admit(put("k"), time.Minute).ticket.Finish(&ports.Event{Kind: ports.EventReply, Now: r.Now(), Reply: busy})
	r.admitMany(7, put("other"))
	require.False(t, r.admit(put("k"), time.Minute).joined())
	_, batch := r.merge(put("a"), put("b"))
	require.Equal(t, batchPut("a", "b"), batch.req)
}

func TestRejectedTTLsLeaveOtherWritesMerged(t *testing.T) {
	r, _ := newWritingRig(t)
	expiring := func(key string) ports.Request { return &ports.RawPutRequest{Key: []byte(key), TTL: 1, ForCAS: true} }
	r.admitMany(8, expiring("t"))
	_, batch := r.merge(expiring("a"), expiring("b"))
	r.reply(batch, &ports.RawWriteReply{Of: ports.VerbRawBatchPut, Text: "ttl is not enabled"}, nil)
	require.Len(t, r.take(), 2)
	require.True(t, r.admit(put("c"), time.Minute).joined())
	require.False(t, r.admit(expiring("c"), time.Minute).joined())
}

func TestQuickRejectionIsNoSignOfAQueue(t *testing.T) {
	r := newRig(t)
	r.background = put("other")
	c := r.admit(put("k"), time.Minute)
	r.advance(ms)
	c.ticket.Finish(&ports.Event{Kind: ports.EventReply, Now: r.Now(), Reply: &ports.RawWriteReply{Text: "no TTLs"}})
	r.serve(40, 40*ms)
	require.False(t, slices.ContainsFunc(r.admitMany(100, put("k")), (*call).joined))
}

func TestCancelledWriteLeavesItsBatch(t *testing.T) {
	r, unanswered := newWritingRig(t)
	cancelled := r.admit(put("a"), time.Minute)
	require.Equal(t, raw.Withdrawn, cancelled.cancel())
	calls, batch := r.merge(put("b"))
	require.Equal(t, put("b"), batch.req)
	require.Equal(t, raw.InFlight, calls[0].cancel())
	r.advance(10 * ms)
	r.reply(batch, &ports.RawWriteReply{Of: ports.VerbRawPut}, nil)
	require.Equal(t, []ports.EventKind{ports.EventUnsent}, cancelled.kinds())
	require.Equal(t, []ports.EventKind{ports.EventReply}, calls[0].kinds(), "the reply frees the call's slot")

	require.Equal(t, raw.Withdrawn, r.admit(put("a"), time.Minute).cancel())
	r.finish(unanswered...)
	require.Empty(t, r.take())
	r.requireNoLanes()
}

func TestCancelledCallWaitsUntilItsWriteIsSubmitted(t *testing.T) {
	r, _ := newWritingRig(t)
	c := r.admit(put("a"), time.Minute)
	r.onSubmit = func(ports.Request) {
		require.Equal(t, raw.Postponed, c.cancel())
		require.Empty(t, c.events)
	}
	r.advance(20 * ms)
	require.Equal(t, []ports.Event{{Kind: ports.EventCancel, Tok: ports.Tok{Gen: 7}}}, c.events)
}

func TestWriteIsNotSentAfterItsDeadline(t *testing.T) {
	r, _ := newWritingRig(t)
	short, long := r.admit(put("a"), 100*ms), r.admit(put("b"), time.Minute)
	r.advance(time.Second) // the process is paused
	require.Equal(t, put("b"), r.take()[0].req)
	require.Equal(t, []ports.EventKind{ports.EventUnsent}, short.kinds())
	require.Empty(t, long.events)
}

func TestRejectedBatchIsSentAsSingleWrites(t *testing.T) {
	r, _ := newWritingRig(t)
	short := r.admit(put("expired"), 100*ms)
	calls, batch := r.merge(put("a"), put("b"), put("cancelled"))
	calls[2].cancel()
	r.advance(80 * ms)
	r.reply(batch, &ports.RawWriteReply{Of: ports.VerbRawBatchPut, Text: "max key size exceeded"}, nil)
	singles := r.take()
	require.Len(t, singles, 2)
	for i, key := range []string{"a", "b"} {
		require.Equal(t, put(key), singles[i].req)
		require.Empty(t, calls[i].events)
		reply := &ports.RawWriteReply{Of: ports.VerbRawPut, Text: "max key size exceeded"}
		r.reply(singles[i], reply, nil)
		require.Same(t, reply, calls[i].events[0].Reply)
	}
	require.Equal(t, []ports.EventKind{ports.EventLost}, short.kinds())
	require.Len(t, calls[2].events, 1)
	r.requireUnmerged(2*penalty, func(int) ports.Request { return put("k") })
}

// Callers, cancellations, replies and timers run on goroutines of their own. Each write that has joined a batch ends
// exactly once, and none is submitted after its call may have returned.
func TestConcurrentWritesEndOnce(t *testing.T) {
	r, unanswered := newWritingRig(t)
	var joined, ended atomic.Int64
	var returned sync.Map
	r.onSubmit = func(req ports.Request) {
		keys := ports.KeysOf(req)
		keys.All(func(key []byte) bool {
			if _, late := returned.Load(string(key)); late {
				t.Errorf("%s is submitted after its call", key)
			}
			return true
		})
	}
	answer := func(text string) {
		for _, s := range r.take() {
			r.reply(s, &ports.RawWriteReply{Of: s.req.Verb(), Text: text}, nil)
		}
	}
	var wg sync.WaitGroup
	for n := range 8 {
		wg.Go(func() {
			for i := range 500 {
				key := fmt.Sprint(n, "/", i)
				sink := sinkFunc(func(ev ports.Event) {
					if ev.Kind == ports.EventCancel {
						returned.Store(key, true)
					} else {
						ended.Add(1)
					}
				})
				ticket, ok := r.merger.Admit(r.to, &r.header, put(key), r.Now().Add(time.Second), ports.Tok{}, &sink)
				if !ok {
					ticket.Finish(&ports.Event{Kind: ports.EventLost, Now: r.Now()})
					continue
				}
				joined.Add(1)
				r.advance(time.Microsecond)
				if i%3 == 0 && ticket.Cancel(ports.Tok{}, &sink) != raw.Postponed {
					returned.Store(key, true)
				}
				if i%50 == n {
					answer(map[bool]string{true: "max key size exceeded"}[i > 400])
				}
			}
		})
	}
	wg.Wait()
	r.finish(unanswered...)
	answer("")
	answer("") // the batch that has waited for those
	require.NotZero(t, joined.Load())
	require.Equal(t, joined.Load(), ended.Load())
	r.requireNoLanes()
}

func TestWritesGatherBehindALongLaneBeforeTheFirstAnswer(t *testing.T) {
	r := newRig(t)
	r.admitMany(1, put("k"))
	r.advance(ms)
	r.requireUnmerged(longLane-1, func(int) ports.Request { return put("k") })
}
