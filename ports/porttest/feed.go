package porttest

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tikvx/tikvx/ports"
)

// FeedRig is the fixture for a network that reads change feeds.
type FeedRig struct {
	Host
	Network interface {
		ports.Network
		ports.Feeder
	}
	Oracle ports.Oracle
	// Endpoint is a store that serves transactions. Nowhere is an address at which no server listens.
	Endpoint, Nowhere ports.Endpoint
	// Header addresses a region that Endpoint leads, and that contains every key with the prefix "porttest/". There are no
	// such keys yet.
	Header ports.Header
	// Follower is a store with a follower of that region, Foreign is a store of another cluster, and Unserved is a store
	// that serves no change feeds. Each is zero if the fixture has none.
	Follower, Foreign, Unserved ports.Endpoint
	// Split splits the region. Crash breaks the store's connections. Close closes the adapter.
	Split, Crash, Close func()
}

// Feeder runs the contract of [ports.Feeder]. Some tests wait for resolved timestamps, so a fixture in real time should
// send them often.
func Feeder(t *testing.T, open func(t *testing.T) *FeedRig) {
	t.Helper()
	run(t, feedContract, open)
}

var feedContract = []testCase[*FeedRig]{
	{"the scan has the locks and newer versions of the range", checkFeedScan},
	{"live rows come in the store's order", checkLiveRows},
	{"a lock holds the resolved timestamp", checkResolved},
	{"request IDs separate the registrations of a region", checkRequestIDs},
	{"an error ends a registration and not its feed", checkFeedErrors},
	{"a split ends a registration", checkFeedSplit},
	{"a feed that is not read delays no other and loses nothing", checkUnreadFeed},
	{"a feed that cannot be opened fails", checkFeedRefused},
	{"cancel answers a pending receive", feedEnds(ports.CauseConnection, func(f *feedReader) { f.Cancel() })},
	{"a store that dies ends its feed", feedEnds(ports.CauseConnection, func(f *feedReader) { f.rig.Crash() })},
	{"a forgotten connection ends its feed", feedEnds(ports.CauseConnection, func(f *feedReader) {
		f.rig.Network.Forget(f.rig.Endpoint)
	})},
	{"close answers a pending receive", feedEnds(ports.CauseClosed, func(f *feedReader) { f.rig.Close() })},
}

// feedPrefix begins all keys of the tests.
const feedPrefix = "porttest/"

// feedBound returns the memcomparable form of a test key.
func feedBound(name string) (bound []byte) {
	const group = 8
	for key := []byte(feedPrefix + name); ; key = key[group:] {
		if padding := group - len(key); padding > 0 {
			return slices.Concat(bound, key, make([]byte, padding), []byte{0xff - byte(padding)})
		}
		bound = slices.Concat(bound, key[:group], []byte{0xff})
	}
}

func (r *FeedRig) timestamp(t *testing.T) ports.Timestamp {
	t.Helper()
	box := newInbox(t, r.Host)
	r.Oracle.Timestamp(r.Clock.Now().Add(longTimeout), tok(1), box)
	ev := box.awaitTok(tok(1))
	if ev.Kind != ports.EventTimestamp {
		t.Fatalf("got %s instead of a timestamp", describeEvents([]ports.Event{ev}))
	}
	return ev.TS
}

func (r *FeedRig) execute(t *testing.T, req ports.Request) ports.Reply {
	t.Helper()
	box := newInbox(t, r.Host)
	box.keepLeases = true
	r.Network.Submit(r.Endpoint, &r.Header, req, r.Clock.Now().Add(longTimeout), tok(1), box)
	ev := box.awaitTok(tok(1))
	if ev.Kind != ports.EventReply || ev.Reply.Region() != nil {
		t.Fatalf("got %s with %+v", describeEvents([]ports.Event{ev}), ev.Reply)
	}
	return ev.Reply
}

// feedWrite is a transaction with one key. An empty value deletes the key.
type feedWrite struct {
	key, value    string
	start, commit ports.Timestamp
}

// prewrite locks a key, or commits it if onePC is set.
func (r *FeedRig) prewrite(t *testing.T, name, value string, onePC bool) feedWrite {
	t.Helper()
	w := feedWrite{key: feedPrefix + name, value: value, start: r.timestamp(t)}
	m := ports.Mutation{Kind: ports.KindPut, Key: []byte(w.key), Value: []byte(value)}
	if value == "" {
		m.Kind = ports.KindDelete
	}
	reply, ok := r.execute(t, &ports.PrewriteRequest{
		Mutations: []ports.Mutation{m}, Primary: m.Key, StartTS: w.start, TTL: 60_000, TryOnePC: onePC,
	}).(*ports.PrewriteReply)
	if !ok || len(reply.Errors) > 0 {
		t.Fatalf("the prewrite has failed: %+v", reply)
	}
	w.commit = reply.OnePCCommitTS
	return w
}

func (r *FeedRig) commit(t *testing.T, w feedWrite) feedWrite {
	t.Helper()
	w.commit = r.timestamp(t)
	r.execute(t, &ports.CommitRequest{Keys: [][]byte{[]byte(w.key)}, StartTS: w.start, CommitTS: w.commit})
	return w
}

func (r *FeedRig) put(t *testing.T, name, value string) feedWrite {
	t.Helper()
	return r.commit(t, r.prewrite(t, name, value, false))
}

// row returns the row of a kind that the store sends for the write.
func (w feedWrite) row(kind ports.RowKind, previous string) ports.FeedRow {
	row := ports.FeedRow{
		Kind: kind, Key: []byte(w.key), Value: []byte(w.value), Previous: []byte(previous), Deleted: w.value == "",
		StartTS: w.start, CommitTS: w.commit,
	}
	if kind == ports.RowPrewrite {
		row.CommitTS = 0
	}
	return row
}

var initializedRow = ports.FeedRow{Kind: ports.RowInitialized}

// feedReader receives the events of one feed.
type feedReader struct {
	ports.Feed
	t     *testing.T
	rig   *FeedRig
	box   *inbox
	count int
	// events have been received and not yet returned by next. Each has at most one row.
	events []ports.FeedEvent
}

func (r *FeedRig) open(t *testing.T, to ports.Endpoint) *feedReader {
	f := &feedReader{Feed: r.Network.OpenFeed(to), t: t, rig: r, box: newInbox(t, r.Host)}
	t.Cleanup(f.Cancel)
	return f
}

// register registers a range of test keys. It then overwrites the registration, to check that the feed has not kept it.
func (f *feedReader) register(request uint64, from, to string, checkpoint ports.Timestamp) ports.FeedID {
	region := f.rig.Header.Region
	r := &ports.FeedRegistration{
		Request: request, Region: region.ID, Epoch: region.Epoch, Checkpoint: checkpoint,
		Range: ports.KeyRange{Start: feedBound(from), End: feedBound(to)},
	}
	id := r.FeedID
	f.Register(r)
	clear(r.Range.Start)
	clear(r.Range.End)
	*r = ports.FeedRegistration{}
	return id
}

// follow returns a feed whose registration of all test keys is initialized.
func (r *FeedRig) follow(t *testing.T) (*feedReader, ports.FeedID) {
	t.Helper()
	f := r.open(t, r.Endpoint)
	id := f.register(1, "", "~", r.timestamp(t))
	f.expectRows(id, initializedRow)
	return f, id
}

func (f *feedReader) ask() {
	f.count++
	f.More(tok(f.count), f.box)
}

// next returns the next event, with at most one row.
func (f *feedReader) next() ports.FeedEvent {
	f.t.Helper()
	for len(f.events) == 0 {
		f.ask()
		ev := f.box.awaitTok(tok(f.count))
		reply, ok := ev.Reply.(*ports.FeedReply)
		if !ok {
			f.t.Fatalf("the feed has ended with %s", describeEvents([]ports.Event{ev}))
		}
		for _, e := range reply.Events {
			if e.Kind != ports.FeedRows {
				f.events = append(f.events, e)
			}
			for rows := range slices.Chunk(e.Rows, 1) {
				f.events = append(f.events, ports.FeedEvent{FeedID: e.FeedID, Rows: rows})
			}
		}
	}
	e := f.events[0]
	f.events = f.events[1:]
	return e
}

// expect returns the next event that is no resolved timestamp. It must be of the given registration and kind.
func (f *feedReader) expect(id ports.FeedID, kind ports.FeedEventKind) ports.FeedEvent {
	f.t.Helper()
	deadline := f.rig.Clock.Now().Add(waitTimeout)
	e := f.next()
	for e.Kind == ports.FeedResolved && f.rig.Clock.Now() < deadline {
		e = f.next()
	}
	if e.FeedID != id || e.Kind != kind {
		f.t.Fatalf("got %s of %v instead of %s of %v", e.Kind, e.FeedID, kind, id)
	}
	return e
}

func (f *feedReader) expectRows(id ports.FeedID, rows ...ports.FeedRow) {
	f.t.Helper()
	for _, row := range rows {
		if got, want := describeRow(f.expect(id, ports.FeedRows).Rows[0]), describeRow(row); got != want {
			f.t.Fatalf("got the row\n%.300s\ninstead of\n%.300s", got, want)
		}
	}
}

func describeRow(r ports.FeedRow) string {
	return fmt.Sprintf("%s %q start=%d commit=%d deleted=%t value=%s previous=%s",
		r.Kind, r.Key, r.StartTS, r.CommitTS, r.Deleted, r.Value, r.Previous)
}

func (f *feedReader) expectRegionError(id ports.FeedID, kind ports.FaultKind) *ports.RegionFault {
	f.t.Helper()
	err := f.expect(id, ports.FeedRegionError).Fault
	if err == nil || err.Kind != kind {
		f.t.Fatalf("got the region error %+v instead of kind %d", err, kind)
	}
	return err
}

// awaitResolved returns the first resolved timestamp that is at least ts. No other event may come before it.
func (f *feedReader) awaitResolved(id ports.FeedID, ts ports.Timestamp) ports.Timestamp {
	f.t.Helper()
	for deadline := f.rig.Clock.Now().Add(waitTimeout); ; {
		e := f.next()
		if e.FeedID != id || e.Kind != ports.FeedResolved || f.rig.Clock.Now() > deadline {
			f.t.Fatalf("got %+v while waiting for the resolved timestamp %d", e, ts)
		}
		if e.Resolved >= ts {
			return e.Resolved
		}
	}
}

// expectEnd checks that the feed ends with cause. It awaits the pending More, and skips the replies that were already
// on the way. A further More must fail, too.
func (f *feedReader) expectEnd(cause ports.CauseKind) {
	f.t.Helper()
	ev := f.box.awaitTok(tok(f.count))
	for deadline := ev.Now.Add(waitTimeout); ev.Kind == ports.EventReply && ev.Now < deadline; {
		f.ask()
		ev = f.box.awaitTok(tok(f.count))
	}
	f.register(99, "", "~", 0)
	f.Deregister(ports.FeedID{Request: 99, Region: f.rig.Header.Region.ID})
	f.ask()
	for _, ev := range []ports.Event{ev, f.box.awaitTok(tok(f.count))} {
		if ev.Kind != ports.EventLost && ev.Kind != ports.EventUnsent {
			f.t.Fatalf("the feed goes on with %s", describeEvents([]ports.Event{ev}))
		}
	}
	expectUnanswered(f.t, ev, ev.Kind, cause)
	if n := len(f.box.all()); n != f.count {
		f.t.Fatalf("%d events for %d receives", n, f.count)
	}
}

// copyFeedReply returns a deep copy of a reply.
func copyFeedReply(r *ports.FeedReply) *ports.FeedReply {
	kept := &ports.FeedReply{Events: slices.Clone(r.Events)}
	for i := range kept.Events {
		e := &kept.Events[i]
		e.Rows = slices.Clone(e.Rows)
		for j := range e.Rows {
			row := &e.Rows[j]
			row.Key, row.Value, row.Previous = bytes.Clone(row.Key), bytes.Clone(row.Value), bytes.Clone(row.Previous)
		}
		if e.Fault != nil {
			fault := *e.Fault
			fault.Regions, e.Fault = slices.Clone(fault.Regions), &fault
		}
	}
	return kept
}

func checkFeedScan(t *testing.T, r *FeedRig) {
	checkpoint := r.put(t, "c", "old").commit
	r.put(t, "a", "below the range")
	r.put(t, "e", "at its end")
	first, second := r.put(t, "c", "1"), r.put(t, "c", "")
	locked, start := r.prewrite(t, "c", "3", false), r.put(t, "b", "at its start")
	f := r.open(t, r.Endpoint)
	f.expectRows(f.register(7, "b", "e", checkpoint), start.row(ports.RowCommitted, ""),
		locked.row(ports.RowPrewrite, ""), second.row(ports.RowCommitted, "1"), first.row(ports.RowCommitted, "old"),
		initializedRow)
}

func checkLiveRows(t *testing.T, r *FeedRig) {
	f, id := r.follow(t)
	onePC, short := r.prewrite(t, "a", "1", true), r.put(t, "a", "2")
	long, deleted := r.put(t, "a", strings.Repeat("3", 256)), r.put(t, "a", "")
	undone := r.prewrite(t, "b", "4", false)
	r.execute(t, &ports.TxnHeartBeatRequest{Primary: []byte(undone.key), StartTS: undone.start, AdviseLockTTL: 90_000})
	r.execute(t, &ports.BatchRollbackRequest{Keys: [][]byte{[]byte(undone.key)}, StartTS: undone.start})
	longCommit := long.row(ports.RowCommit, "")
	longCommit.Value = nil
	f.expectRows(id, onePC.row(ports.RowCommitted, ""),
		short.row(ports.RowPrewrite, "1"), short.row(ports.RowCommit, ""),
		long.row(ports.RowPrewrite, "2"), longCommit,
		deleted.row(ports.RowPrewrite, long.value), deleted.row(ports.RowCommit, ""),
		undone.row(ports.RowPrewrite, ""), undone.row(ports.RowPrewrite, ""),
		ports.FeedRow{Kind: ports.RowRollback, Key: []byte(undone.key), StartTS: undone.start, Value: []byte("p")})
}

func checkResolved(t *testing.T, r *FeedRig) {
	w := r.prewrite(t, "a", "1", false)
	f := r.open(t, r.Endpoint)
	id := f.register(1, "", "~", r.timestamp(t))
	f.expectRows(id, w.row(ports.RowPrewrite, ""), initializedRow)
	for range 2 {
		if ts := f.awaitResolved(id, w.start); ts != w.start {
			t.Fatalf("the resolved timestamp %d has passed a lock of %d", ts, w.start)
		}
	}
	w = r.commit(t, w)
	f.expectRows(id, w.row(ports.RowCommit, ""))
	f.awaitResolved(id, w.commit)
}

func checkRequestIDs(t *testing.T, r *FeedRig) {
	f, now := r.open(t, r.Endpoint), r.timestamp(t)
	low := f.register(1, "a", "b", now)
	f.expectRows(low, initializedRow)
	high := f.register(1<<40, "b", "c", now)
	f.expectRows(high, initializedRow)
	f.expectRows(low, r.prewrite(t, "a", "1", true).row(ports.RowCommitted, ""))
	f.Deregister(low)
	f.expectRegionError(low, ports.FaultRegionNotFound)
	r.prewrite(t, "a", "2", true)
	f.expectRows(high, r.prewrite(t, "b", "3", true).row(ports.RowCommitted, ""))
}

func checkFeedErrors(t *testing.T, r *FeedRig) {
	f, id := r.follow(t)
	f.expect(f.register(id.Request, "", "~", 0), ports.FeedDuplicate)
	unknown := ports.FeedID{Request: 2, Region: 1 << 40}
	f.Register(&ports.FeedRegistration{FeedID: unknown})
	f.expectRegionError(unknown, ports.FaultRegionNotFound)
	f.expectRows(id, r.prewrite(t, "a", "1", true).row(ports.RowCommitted, ""))
	if r.Follower.Store != 0 {
		f = r.open(t, r.Follower)
		if err := f.expectRegionError(f.register(1, "", "~", 0), ports.FaultNotLeader); err.Leader.ID != r.Header.Peer.ID {
			t.Fatalf("the follower names the leader %+v", err.Leader)
		}
	}
	if r.Foreign.Store != 0 {
		f = r.open(t, r.Foreign)
		f.expect(f.register(1, "", "~", 0), ports.FeedOtherCluster)
	}
}

func checkFeedSplit(t *testing.T, r *FeedRig) {
	f, id := r.follow(t)
	r.Split()
	if err := f.expectRegionError(id, ports.FaultEpochNotMatch); len(err.Regions) != 2 {
		t.Fatalf("the error has the regions %+v", err.Regions)
	}
	f.expectRegionError(f.register(2, "", "~", 0), ports.FaultEpochNotMatch)
}

func checkUnreadFeed(t *testing.T, r *FeedRig) {
	unread, id := r.follow(t)
	read, _ := r.follow(t)
	var rows []ports.FeedRow
	for i := range 12 {
		rows = append(rows, r.prewrite(t, fmt.Sprint(i), strings.Repeat("v", 256<<10), true).row(ports.RowCommitted, ""))
		read.expectRows(id, rows[i])
	}
	unread.expectRows(id, rows...)
}

func checkFeedRefused(t *testing.T, r *FeedRig) {
	refused := func(to ports.Endpoint, cause ports.CauseKind) {
		f := r.open(t, to)
		f.register(1, "", "~", 0)
		f.ask()
		f.expectEnd(cause)
	}
	refused(r.Nowhere, ports.CauseConnection)
	if r.Unserved.Store != 0 {
		refused(r.Unserved, ports.CauseUnimplemented)
	}
}

// feedEnds returns a test that injects a fault while a feed waits for its next message. The feed must end with cause.
func feedEnds(cause ports.CauseKind, inject func(*feedReader)) func(*testing.T, *FeedRig) {
	return func(t *testing.T, r *FeedRig) {
		f, _ := r.follow(t)
		f.ask()
		inject(f)
		f.expectEnd(cause)
	}
}
