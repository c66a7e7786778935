package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

const queueFullReason = "scheduler is busy"

// newSlowStore returns a store that takes 100 ms for a request, and has queues of two.
func newSlowStore(t *testing.T) *harness {
	slow := Capacity{PerSecond: 10, Queue: 2}
	return newHarness(t, Config{Stores: 1, Chooser: choiceMap{}, Reads: slow, Writes: slow, StoreTimes: true})
}

// offer sends a request n times with the attributes of hdr, and lets the requests arrive.
func (s *harness) offer(n int, req ports.Request, hdr ports.Header) (gens []uint32) {
	to, address := s.address(s.w.regions.Ordered[0], 0)
	hdr.Region, hdr.Peer = address.Region, address.Peer
	for range n {
		gens = append(gens, s.sendTo(to, &hdr, req))
	}
	s.w.Run(s.w.Now().Add(time.Millisecond), nil)
	return gens
}

// requireServed checks that a request succeeds after the given number of further turns of a slow store.
func (s *harness) requireServed(gen uint32, turns int) {
	s.t.Helper()
	began := s.w.Now()
	require.Nil(s.t, s.await(gen).Reply.Region())
	require.InDelta(s.t, turns, s.w.Now().Sub(began).Seconds()*10, 0.1)
}

func anyGet() ports.Request { return &ports.GetRequest{Key: []byte("k"), TS: 1} }

func TestCapacityQueuesReadsAndWritesApart(t *testing.T) {
	s := newSlowStore(t)
	reads := s.offer(4, anyGet(), ports.Header{})
	require.Equal(t, ports.RegionFault{Kind: ports.FaultServerIsBusy, Text: queueFullReason}, *s.regionErr(reads[3]))
	impatient := s.offer(1, anyGet(), ports.Header{BusyThreshold: 150 * time.Millisecond})
	require.Equal(t, 200*time.Millisecond, s.regionErr(impatient[0]).Wait)
	require.Contains(t, s.regionErr(s.send(&ports.CoprocessorRequest{TS: 1})).Text, "max pending tasks")
	s.requireServed(s.send(put("k", "v")), 1)
	s.requireServed(reads[1], 1)
	s.requireServed(reads[2], 1)
}

func TestCapacityChargesForEachKeyOfABatchGet(t *testing.T) {
	s := newSlowStore(t)
	var keys [][]byte
	for i := range 7 {
		keys = append(keys, []byte{'a' + byte(i)})
	}
	s.requireServed(s.send(&ports.BatchGetRequest{Keys: keys[:1], TS: 1}), 1)
	s.requireServed(s.send(&ports.BatchGetRequest{Keys: keys, TS: 1}), 3)
	s.requireServed(s.send(&ports.RawBatchGetRequest{Keys: keys[:4]}), 2)
}

func TestCapacityEvictsReadsOfLowerPriority(t *testing.T) {
	s := newSlowStore(t)
	low := s.offer(3, anyGet(), ports.Header{Priority: ports.PriorityLow})
	normal := s.offer(1, anyGet(), ports.Header{})
	require.Equal(t, queueFullReason, s.regionErr(low[2]).Text)
	high := s.offer(1, anyGet(), ports.Header{Priority: ports.PriorityHigh})
	require.Equal(t, queueFullReason, s.regionErr(low[1]).Text)
	s.requireServed(high[0], 2)
	s.requireServed(normal[0], 1)
}

func TestCapacityExemptsWritesFromFlowControl(t *testing.T) {
	s, keys := newSlowStore(t), [][]byte{[]byte("k")}
	rollback := &ports.BatchRollbackRequest{Keys: keys, StartTS: 1}
	require.Equal(t, queueFullReason, s.regionErr(s.offer(4, rollback, ports.Header{})[3]).Text)
	atomic := put("atomic", "v")
	atomic.ForCAS = true
	require.Equal(t, queueFullReason, s.regionErr(s.send(atomic)).Text)
	plain := s.send(put("plain", "v"))
	high := s.offer(1, rollback, ports.Header{Priority: ports.PriorityHigh})
	resolve := s.send(&ports.ResolveLockRequest{Keys: keys, StartTS: 1})
	s.requireServed(high[0], 2)
	s.requireServed(resolve, 1)
	s.requireServed(plain, 3)
	require.Empty(t, s.rawValue("atomic"))
}

func TestCapacityDropsExpiredRequests(t *testing.T) {
	for req, expires := range map[ports.Request]bool{
		anyGet(): true, put("k", "v"): true,
		&ports.RawGetRequest{Key: []byte("k")}: false, &ports.ScanRequest{TS: 1, Limit: 1}: false,
	} {
		s := newSlowStore(t)
		short := s.offer(2, req, ports.Header{MaxExecution: 50 * time.Millisecond})
		patient := s.send(req)
		s.requireServed(short[0], 1) // it began in time
		if expires {
			require.True(t, s.regionErr(short[1]).Deadline)
		} else {
			s.requireServed(short[1], 1)
		}
		s.requireServed(patient, 1)
	}
}

func TestCapacityStandsStillInHungStore(t *testing.T) {
	s := newSlowStore(t)
	reads := s.offer(3, anyGet(), ports.Header{})
	s.w.Hang(1)
	resumed := false
	s.w.After(s.w.Now().Add(400*time.Millisecond), func() { resumed = true })
	s.w.Run(ports.Never, func() bool { return resumed })
	s.w.Resume(1)
	s.requireServed(reads[2], 2)
}

func TestCapacityLosesQueueInCrash(t *testing.T) {
	for _, hung := range []bool{false, true} {
		s := newSlowStore(t)
		writes := s.offer(3, put("k", "v"), ports.Header{})
		if hung {
			s.w.Hang(1)
			require.Equal(t, ports.CauseHung, s.await(writes[2]).Cause.Kind)
		}
		s.w.Crash(1)
		s.w.Restart(1, "")
		s.drain()
		require.Equal(t, ports.EventLost, s.await(writes[2]).Kind)
		s.requireServed(s.send(put("other", "v")), 1)
		require.Empty(t, s.rawValue("k"))
	}
}

func TestCapacityLastsUntilRemoved(t *testing.T) {
	s := newSlowStore(t)
	s.w.Heal()
	reads := s.offer(3, anyGet(), ports.Header{})
	s.w.RemoveCapacity()
	s.requireServed(s.send(anyGet()), 0)
	s.requireServed(reads[2], 3)
}

func TestCapacityIsValidated(t *testing.T) {
	for _, c := range []Capacity{{PerSecond: -1}, {PerSecond: MaxPerSecond + 1}, {Queue: 1}, {PerSecond: 1, Queue: -1}} {
		for field, config := range map[string]Config{"Reads": {Reads: c}, "Writes": {Writes: c}} {
			_, err := New(config)
			require.ErrorIs(t, err, ErrConfig)
			require.ErrorContains(t, err, field)
		}
	}
}
