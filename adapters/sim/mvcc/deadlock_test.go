package mvcc

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
)

func wait(waiter, holder ports.Timestamp, key string) ports.WaitFor {
	return ports.WaitFor{
		Txn: waiter, WaitForTxn: holder, KeyHash: ports.KeyHash([]byte(key)), Key: []byte(key),
	}
}

// The expected results are those of TiKV's deadlock.rs: test_detector.
func TestDetectorFindsCycles(t *testing.T) {
	var d Detector
	require.Nil(t, d.Detect(1, wait(1, 2, "a")), "1 waits for 2")
	chain := d.Detect(2, wait(2, 1, "b"))
	require.Equal(t, []ports.WaitFor{wait(1, 2, "a"), wait(2, 1, "b")}, chain)
	require.Equal(t, []ports.WaitFor{wait(1, 2, "a")}, d.Waits(), "the rejected wait is not recorded")

	require.Nil(t, d.Detect(3, wait(2, 3, "c")))
	require.Nil(t, d.Detect(3, wait(2, 3, "d")), "for a second key of the same transaction")
	chain = d.Detect(4, wait(3, 1, "e"))
	require.Equal(t, []ports.WaitFor{wait(1, 2, "a"), wait(2, 3, "c"), wait(3, 1, "e")}, chain)

	d.Forget(wait(2, 3, "c"))
	require.NotNil(t, d.Detect(4, wait(3, 1, "e")), "2 still waits for d")
	d.Forget(wait(2, 3, "x"))
	d.Forget(wait(2, 3, "d"))
	require.Nil(t, d.Detect(4, wait(3, 1, "e")))
	d.Forget(wait(7, 8, "d"))
	d.Clear()
	require.Empty(t, d.Waits())
}

// A wait that is not reported again expires after the lock wait timeout.
func TestWaitsExpire(t *testing.T) {
	timeout := ports.Instant(time.Second)
	var d Detector
	require.Nil(t, d.Detect(0, wait(1, 2, "a")))
	require.NotNil(t, d.Detect(timeout-1, wait(2, 1, "b")))
	require.Nil(t, d.Detect(timeout, wait(2, 1, "b")))
	require.NotNil(t, d.Detect(timeout, wait(1, 2, "a")), "the first wait is gone")

	require.Nil(t, d.Detect(2*timeout-1, wait(2, 1, "b")), "an existing wait is refreshed")
	require.NotNil(t, d.Detect(3*timeout-2, wait(1, 2, "a")))
}

func TestDeadlockErrorNamesKeyToRelease(t *testing.T) {
	chain := []ports.WaitFor{wait(3, 2, "x"), wait(2, 1, "a"), wait(1, 3, "c")}
	require.Equal(t, &ports.KeyError{
		Kind: ports.KeyDeadlock, LockTS: 3, Key: []byte("c"), DeadlockKeyHash: ports.KeyHash([]byte("a")), WaitChain: chain,
	}, Deadlock(chain), "the hash is that of key a, which transaction 1 holds")
}

// waitEdge says that one transaction waits for another.
type waitEdge struct {
	waiter, holder ports.Timestamp
}

// waitGraph is a reference model of the detector. It keeps a plain set of waits and searches all paths.
type waitGraph struct {
	reported map[waitEdge]ports.Instant
	keys     map[waitEdge]map[string]bool
}

func (g *waitGraph) live(now ports.Instant, e waitEdge) bool {
	at, known := g.reported[e]
	return known && now-at < ports.Instant(WaitLimit)
}

// reaches reports whether a chain of unexpired waits leads from one transaction to another. It computes the transitive
// closure.
func (g *waitGraph) reaches(now ports.Instant, from, to ports.Timestamp) bool {
	seen := map[ports.Timestamp]bool{from: true}
	for range len(g.reported) {
		for e := range g.reported {
			if seen[e.waiter] && g.live(now, e) {
				seen[e.holder] = true
			}
		}
	}
	return seen[to]
}

func (g *waitGraph) forget(e waitEdge) {
	delete(g.reported, e)
	delete(g.keys, e)
}

// syncExpired removes the waits that the detector has dropped, and checks that they had expired.
func (g *waitGraph) syncExpired(t *rapid.T, now ports.Instant, d *Detector) {
	kept := map[waitEdge]bool{}
	for _, w := range d.Waits() {
		kept[waitEdge{w.Txn, w.WaitForTxn}] = true
	}
	for e := range g.reported {
		if !kept[e] {
			require.False(t, g.live(now, e), "a wait that is forgotten too early")
			g.forget(e)
		}
	}
	require.Len(t, kept, len(g.reported))
}

// The detector reports a deadlock exactly when a new wait closes a cycle, and the reported chain exists in the graph.
func TestDetectorAgainstGraph(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var d Detector
		g := waitGraph{map[waitEdge]ports.Instant{}, map[waitEdge]map[string]bool{}}
		now := ports.Instant(1)
		draw := func(t *rapid.T) (waitEdge, string) {
			pair := rapid.SliceOfNDistinct(rapid.IntRange(1, 6), 2, 2, rapid.ID[int]).Draw(t, "waiter and holder")
			return waitEdge{ports.Timestamp(pair[0]), ports.Timestamp(pair[1])},
				rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "key")
		}
		t.Repeat(map[string]func(*rapid.T){
			"detect": func(t *rapid.T) {
				now += ports.Instant(rapid.IntRange(0, 300).Draw(t, "ms")) * ports.Instant(time.Millisecond)
				e, key := draw(t)
				_, known := g.reported[e]
				cycle := g.reaches(now, e.holder, e.waiter)
				chain := d.Detect(now, wait(e.waiter, e.holder, key))
				require.Equal(t, cycle && !known, chain != nil, "cycle %t, known %t", cycle, known)
				if chain == nil {
					if !known {
						g.keys[e] = map[string]bool{}
					}
					g.reported[e], g.keys[e][key] = now, true
					g.syncExpired(t, now, &d)
					return
				}
				at := e.holder
				for _, w := range chain[:len(chain)-1] {
					require.Equal(t, at, w.Txn)
					at = w.WaitForTxn
					require.True(t, g.live(now, waitEdge{w.Txn, at}))
					require.True(t, g.keys[waitEdge{w.Txn, at}][string(w.Key)])
				}
				require.Equal(t, wait(at, e.holder, key), chain[len(chain)-1])
				g.syncExpired(t, now, &d)
			},
			"forget": func(t *rapid.T) {
				e, key := draw(t)
				d.Forget(wait(e.waiter, e.holder, key))
				if delete(g.keys[e], key); len(g.keys[e]) == 0 {
					g.forget(e)
				}
			},
		})
	})
}

func TestDropExpiredRemovesWaitsThatNoSearchVisits(t *testing.T) {
	var d Detector
	old, recent := ports.WaitFor{Txn: 1, WaitForTxn: 2}, ports.WaitFor{Txn: 3, WaitForTxn: 4}
	d.Detect(0, old)
	d.Detect(ports.Instant(WaitLimit), recent)
	require.Len(t, d.Waits(), 2)
	d.DropExpired(ports.Instant(WaitLimit))
	require.Equal(t, []ports.WaitFor{recent}, d.Waits())
}
