package copr

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// driven is a started query on the keys [a, z) of one region. The test plays its store and its caller.
type driven struct {
	*smtest.Runner
	*require.Assertions
	query *Query
}

func start(t *testing.T, spec Spec) *driven {
	spec.Ranges, spec.TS, spec.Deadline, spec.Timeout = ranges("a", "z"), 100, ports.Never, 40*time.Second
	spec.Tasks, spec.Unread = 2, 1
	d := &driven{Assertions: require.New(t), query: new(Query)}
	d.query.Init(&spec)
	d.Runner = smtest.NewRunner(d.query)
	d.Now, d.Env.Codec = 1, key.Codec{Mode: key.Raw} // region bounds are not encoded
	d.Env.Regions, d.Env.Stores = smtest.Regions{smtest.Entry("2:1.1 [,) 1@1*")}, smtest.Up(1)
	d.Feed(ports.Event{Kind: ports.EventStart})
	return d
}

func ranges(bounds ...string) (list []ports.KeyRange) {
	for pair := range slices.Chunk(bounds, 2) {
		list = append(list, ports.KeyRange{Start: []byte(pair[0]), End: []byte(pair[1])})
	}
	return list
}

// answer feeds the result of the newest effect.
func (d *driven) answer(ev ports.Event) {
	sent, _ := d.Sent(d.Pending())
	if ev.Tok = sent.Tok; ev.Kind == ports.EventTimer {
		d.Now = sent.At
	}
	d.Feed(ev)
}

// reply answers the newest request with data and, optionally, the bounds of the scanned interval.
func (d *driven) reply(data string, scanned ...string) {
	r := &ports.CoprocessorReply{Data: []byte(data)}
	if len(scanned) > 0 {
		r.Scanned = &ranges(scanned...)[0]
	}
	d.answer(ports.Event{Kind: ports.EventReply, Reply: r})
}

func (d *driven) replyLock() {
	lock := &ports.Lock{Key: []byte("k"), Primary: []byte("k"), StartTS: 50, TTL: 1 << 20}
	reply := &ports.CoprocessorReply{Lock: lock}
	d.answer(ports.Event{Kind: ports.EventReply, Reply: reply})
}

func (d *driven) endStream() {
	d.answer(ports.Event{Kind: ports.EventReply, Reply: new(ports.CoprocessorReply), EndOfStream: true})
}

// take returns the parts that the query has ready, and asks for one more.
func (d *driven) take() (parts []string) {
	for p := d.query.Part(); p != nil; p = d.query.Part() {
		if parts = append(parts, fmt.Sprintf("%s %s", p.Data, p.Ranges)); d.query.Done() {
			break
		}
		d.Feed(ports.Event{Kind: ports.EventStart})
	}
	return parts
}

// requested returns the ranges of the plan that the last step has sent.
func (d *driven) requested() string {
	for _, e := range d.Effects {
		if q, ok := e.Request.(*ports.CoprocessorRequest); ok {
			return fmt.Sprintf("%s", q.Ranges)
		}
	}
	return ""
}

func (d *driven) emitted(kind sm.EffectKind) bool {
	return slices.ContainsFunc(d.Effects, func(e sm.Effect) bool { return e.Kind == kind })
}

// An aggregation scans all keys for its first reply, and returns its rows in several replies.
func TestRowsAfterTheLastKeyAreYieldedOnlyByAStreamThatEnds(t *testing.T) {
	for name, failure := range map[string]ports.Event{
		"lost": {Kind: ports.EventLost, Cause: ports.Cause{Kind: ports.CauseConnection}},
		"region error": {Kind: ports.EventReply, Reply: &ports.CoprocessorReply{
			Fault: &ports.RegionFault{Kind: ports.FaultServerIsBusy, Deadline: true},
		}},
	} {
		d := start(t, Spec{Streamed: true})
		d.reply("dropped", "a", "z")
		d.reply("dropped")
		d.Empty(d.take(), name)
		d.answer(failure)
		d.True(d.emitted(sm.EffectCancel), name)
		d.Empty(d.requested(), "%s: a stream without progress backs off", name)
		d.Zero(d.query.unread.bytes, name)
		d.answer(ports.Event{Kind: ports.EventTimer})
		d.Equal("[{a z}]", d.requested(), name)

		d.reply("1", "a", "z")
		d.reply("2")
		d.reply("3", "z", "z")
		d.endStream()
		d.Equal([]string{"1 []", "2 []", "3 [{a z}]"}, d.take(), name)
		d.True(d.query.Done(), name)
		d.Zero(d.query.unread.bytes, name)
	}
}

func TestLateAndRepeatedRepliesOfAStreamChangeNothing(t *testing.T) {
	d := start(t, Spec{Streamed: true})
	first, _ := d.Sent(d.Pending())
	d.reply("1", "a", "c")
	d.Equal([]string{"1 [{a c}]"}, d.take())
	d.Empty(d.Feed(ports.Event{Kind: ports.EventReply, Tok: first.Tok, Reply: new(ports.CoprocessorReply)}))
	d.answer(ports.Event{Kind: ports.EventLost})
	d.Equal("[{c z}]", d.requested())
}

func TestDescendingPageMustSayWhereItHasStopped(t *testing.T) {
	d := start(t, Spec{Ordered: true, Descending: true, FirstRows: 1, MostRows: 1})
	d.reply("1", "m", "z")
	d.Equal("[{a m}]", d.requested())
	d.Equal([]string{"1 [{m z}]"}, d.take())
	d.reply("2", "", "m")
	d.Equal(sm.FailProtocol, d.query.Failure().Code)
}

func TestCancelEndsTheResolutionOfALock(t *testing.T) {
	d := start(t, Spec{})
	d.replyLock()
	d.Contains(d.query.String(), "lock.Resolver")
	d.Feed(ports.Event{Kind: ports.EventCancel})
	d.True(d.query.Done())
	d.True(d.query.resolver.Resolved())
	d.Equal(sm.FailCancelled, d.query.Failure().Code)
}

func TestFailedResolutionOfALockEndsTheQuery(t *testing.T) {
	d := start(t, Spec{})
	d.replyLock()
	d.answer(ports.Event{Kind: ports.EventRefused, Cause: ports.Cause{Kind: ports.CauseClosed}})
	d.answer(ports.Event{Kind: ports.EventUnsent, Cause: ports.Cause{Kind: ports.CauseClosed}})
	d.True(d.query.Done())
	d.Equal(ports.CauseClosed, d.query.Failure().Cause.Kind)
}

func TestPartWaitsForTheSafePoint(t *testing.T) {
	waiting := func() *driven {
		d := start(t, Spec{})
		d.Env.SafePoint.Checked = true
		d.reply("1")
		d.Empty(d.take())
		d.Contains(d.query.String(), "gc.Check asking")
		return d
	}
	d := waiting()
	d.answer(ports.Event{Kind: ports.EventTell})
	d.Equal([]string{"1 [{a z}]"}, d.take())

	d = waiting()
	d.Env.SafePoint.TS = d.query.Txn() + 1
	d.answer(ports.Event{Kind: ports.EventTell})
	d.Empty(d.take())
	d.Equal(sm.FailTooOld, d.query.Failure().Code)

	d = waiting()
	d.Feed(ports.Event{Kind: ports.EventCancel})
	d.Equal(sm.WaitSafePoint, d.query.Failure().Wait.PD)
}

// The check begins with the first page, and times out while the caller handles that page.
func TestCheckOfTheSafePointGetsANewTimeoutAfterALongPause(t *testing.T) {
	d := start(t, Spec{Streamed: true})
	d.query.spec.Unread = 1 << 20
	d.Env.SafePoint.Checked = true
	d.reply("1", "a", "c")
	firstCheck, _ := d.Sent(d.Pending() - 1)
	d.endStream()
	d.Feed(ports.Event{Kind: ports.EventTell, Tok: firstCheck.Tok})
	d.True(d.query.Yielding())
	d.Now = d.Now.Add(time.Hour)
	d.answer(ports.Event{Kind: ports.EventTell, Cause: ports.Cause{Kind: ports.CauseTimeout}})
	d.Equal([]string{"1 [{a c}]"}, d.take())
	d.answer(ports.Event{Kind: ports.EventTell})
	d.Equal([]string{" [{c z}]"}, d.take())
}

// Clients of two keyspaces may share a cache, and their keys may lie in one region.
func TestCacheKeyNamesTheKeyspace(t *testing.T) {
	keys := map[Key]bool{}
	for _, keyspace := range []*key.Keyspace{nil, {ID: 0}, {ID: 1}} {
		d := start(t, Spec{Cache: emptyCache{}})
		d.Env.Codec.Keyspace = keyspace
		w := d.query.workers[0]
		d.query.offerCached(&d.Env, w)
		keys[w.cacheKey] = true
	}
	require.Len(t, keys, 3)
}

type emptyCache struct{}

func (emptyCache) Find(*Key) *Entry { return nil }

func TestIdleQueryKeepsOnlySmallBuffers(t *testing.T) {
	m := Query{pending: make([]task, 2*keepItems)}
	for range 2 * keepWorkers {
		w := &worker{request: ports.CoprocessorRequest{Data: []byte("plan"), Ranges: ranges("a", "b")}}
		m.workers = append(m.workers, w)
	}
	m.Forget()
	require.Nil(t, m.pending)
	require.Len(t, m.workers, keepWorkers)
	request := m.workers[0].request
	require.Nil(t, request.Data)
	require.Equal(t, []ports.KeyRange{{}}, request.Ranges[:1], "the keys of the caller are not kept")
}
