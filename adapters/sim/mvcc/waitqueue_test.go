package mvcc

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
)

// testQueue wraps a WaitQueues with one key, and identifies waiters by start_ts.
type testQueue struct {
	WaitQueues
	now    ports.Instant
	alarms []Alarm
}

func (q *testQueue) push(timestamps ...ports.Timestamp) {
	for _, start := range timestamps {
		q.Push(Waiter{Token: uint64(start), Key: []byte("k"), StartTS: start})
	}
}

func startTimestampsOf(list []Waiter) []ports.Timestamp {
	var timestamps []ports.Timestamp
	for _, w := range list {
		timestamps = append(timestamps, w.StartTS)
	}
	return timestamps
}

func (q *testQueue) release(by ports.Timestamp) []ports.Timestamp {
	woken, alarm := q.Release(Release{Key: []byte("k"), StartTS: by}, q.now)
	if alarm.At != 0 {
		q.alarms = append(q.alarms, alarm)
	}
	return startTimestampsOf(woken)
}

// ring advances time until the oldest alarm fires, following any postponements.
func (q *testQueue) ring() ([]ports.Timestamp, Release) {
	a := q.alarms[0]
	q.alarms = q.alarms[1:]
	for {
		q.now = max(q.now, a.At)
		woken, last, again := q.Ring(a, q.now)
		if again.At == 0 {
			return startTimestampsOf(woken), last
		}
		a = again
	}
}

type startTimestamps = []ports.Timestamp

// The scenario is the example in lock_waiting_queue.rs: KeyLockWaitState.
func TestAlarmSkipsLaterWaiters(t *testing.T) {
	q := &testQueue{now: 1}
	q.push(40, 20, 30)
	require.Equal(t, startTimestamps{20}, q.release(10), "the transaction that began first is first")
	q.push(60, 50)
	require.Equal(t, startTimestamps{20 + 10, 40, 50, 60}, startTimestampsOf(q.At([]byte("k"))))
	woken, last := q.ring()
	require.Equal(t, startTimestamps{30, 40}, woken)
	require.EqualValues(t, 10, last.StartTS)
	require.Equal(t, startTimestamps{50, 60}, startTimestampsOf(q.At([]byte("k"))))
	require.Equal(t, ports.Instant(1).Add(20*time.Millisecond), q.now)
	require.Equal(t, 2, q.Len())
}

// In TiKV 8.5 an alarm stops at a waiter that arrived after the release. Master wakes the earlier arrivals behind it.
func TestAlarmAndLaterWaiterInFront(t *testing.T) {
	for tikv85, want := range map[bool]startTimestamps{true: nil, false: {30}} {
		q := &testQueue{now: 1}
		q.TiKV85 = tikv85
		q.push(20, 30)
		require.Equal(t, startTimestamps{20}, q.release(10))
		q.push(25)
		woken, _ := q.ring()
		require.Equal(t, want, woken)
		require.Equal(t, 2-len(want), q.Len())
	}
}

// Every release postpones the alarm, and the alarm reports the latest release.
func TestReleasePostponesAlarm(t *testing.T) {
	q := &testQueue{now: 1}
	q.push(20, 30, 40)
	q.release(10)
	q.now = q.now.Add(15 * time.Millisecond)
	require.Equal(t, startTimestamps{30}, q.release(11))
	require.Len(t, q.alarms, 1, "there is one already")
	woken, last := q.ring()
	require.Equal(t, startTimestamps{40}, woken)
	require.EqualValues(t, 11, last.StartTS)
	require.Equal(t, ports.Instant(1).Add(35*time.Millisecond), q.now)
}

// The alarm of a queue that became empty does not wake waiters in a new queue of the same key.
func TestStaleAlarmIsIgnored(t *testing.T) {
	q := &testQueue{now: 1}
	q.push(20, 30)
	q.release(10)
	q.Remove([]byte("k"), 30)
	q.Remove([]byte("k"), 30)
	require.Zero(t, q.Len())
	q.push(20, 30)
	q.release(10)
	woken, _ := q.ring()
	require.Empty(t, woken)
	woken, _ = q.ring()
	require.Equal(t, startTimestamps{30}, woken)
	require.Empty(t, q.At([]byte("k")))
	require.Empty(t, q.release(12), "no request waits")
	require.Empty(t, q.alarms)
}

// A resumable waiter is woken alone and sets no alarm. An alarm stops after the first resumable waiter.
func TestResumableWaiterIsWokenAlone(t *testing.T) {
	q := &testQueue{now: 1}
	force := func(start ports.Timestamp) {
		q.Push(Waiter{Token: uint64(start), Key: []byte("k"), StartTS: start, Resumable: true})
	}
	force(20)
	q.push(30)
	require.Equal(t, startTimestamps{20}, q.release(10))
	require.Empty(t, q.alarms)
	force(40)
	q.push(50)
	require.Equal(t, startTimestamps{30}, q.release(10))
	woken, _ := q.ring()
	require.Equal(t, startTimestamps{40}, woken)
	require.Equal(t, startTimestamps{50}, startTimestampsOf(q.At([]byte("k"))))
}

func TestSharedWaitersAreWokenTogether(t *testing.T) {
	q := &testQueue{now: 1}
	share := func(start ports.Timestamp) {
		q.Push(Waiter{Token: uint64(start), Key: []byte("k"), StartTS: start, Shared: true})
	}
	share(20)
	share(30)
	q.push(40)
	share(50)
	require.Equal(t, startTimestamps{20, 30}, q.release(10))
	require.Len(t, q.alarms, 1)
	require.Equal(t, startTimestamps{40}, q.release(10))
	require.Equal(t, startTimestamps{50}, q.release(10))
}

// queueModel is a reference model of one key's queue. early marks the waiters that were queued when a non-resumable
// waiter was woken.
type queueModel struct {
	waiters []Waiter
	early   map[uint64]bool
	due     ports.Instant
	armed   bool
	tikv85  bool
}

func (l *queueModel) first() Waiter {
	return slices.MinFunc(l.waiters, func(a, b Waiter) int {
		if a.StartTS != b.StartTS {
			return int(a.StartTS) - int(b.StartTS)
		}
		return int(a.Token) - int(b.Token)
	})
}

func (l *queueModel) pop() Waiter {
	w := l.first()
	l.waiters = slices.DeleteFunc(l.waiters, func(o Waiter) bool { return o.Token == w.Token })
	return w
}

func (l *queueModel) release(now ports.Instant) (tokens []uint64) {
	restarted := false
	for again := true; again && len(l.waiters) > 0; {
		w := l.pop()
		tokens = append(tokens, w.Token)
		if !w.Resumable {
			restarted = true
			for _, o := range l.waiters {
				l.early[o.Token] = true
			}
		}
		again = w.Shared && len(l.waiters) > 0 && l.first().Shared
	}
	if restarted && len(l.waiters) > 0 {
		l.due, l.armed = now.Add(WakeDelay), true
	}
	l.armed = l.armed && len(l.waiters) > 0
	return tokens
}

func (l *queueModel) ring() (tokens []uint64) {
	l.armed = false
	var later []Waiter
	defer func() { l.waiters = append(l.waiters, later...) }()
	for len(l.waiters) > 0 && (l.early[l.first().Token] || !l.tikv85) {
		w := l.pop()
		if !l.early[w.Token] {
			later = append(later, w)
			continue
		}
		tokens = append(tokens, w.Token)
		if w.Resumable {
			break
		}
	}
	return tokens
}

func tokensOf(list []Waiter) []uint64 {
	var tokens []uint64
	for _, w := range list {
		tokens = append(tokens, w.Token)
	}
	return tokens
}

func TestWaitQueuesAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		q := WaitQueues{TiKV85: rapid.Bool().Draw(t, "8.5")}
		l := &queueModel{early: map[uint64]bool{}, tikv85: q.TiKV85}
		var alarms []Alarm
		now, token := ports.Instant(1), uint64(0)
		key := []byte("k")
		t.Repeat(map[string]func(*rapid.T){
			"push": func(t *rapid.T) {
				token++
				w := Waiter{
					Token: token, Key: key, StartTS: ports.Timestamp(rapid.IntRange(1, 9).Draw(t, "start")),
					Resumable: rapid.Bool().Draw(t, "resumable"), Shared: rapid.Bool().Draw(t, "shared"),
				}
				q.Push(w)
				l.waiters = append(l.waiters, w)
			},
			"release": func(t *rapid.T) {
				woken, alarm := q.Release(Release{Key: key}, now)
				require.Equal(t, l.release(now), tokensOf(woken))
				if alarm.At != 0 {
					alarms = append(alarms, alarm)
				}
			},
			"remove": func(t *rapid.T) {
				token := uint64(rapid.IntRange(1, int(token)+1).Draw(t, "token"))
				q.Remove(key, token)
				l.waiters = slices.DeleteFunc(l.waiters, func(w Waiter) bool { return w.Token == token })
				l.armed = l.armed && len(l.waiters) > 0
			},
			"time": func(t *rapid.T) {
				now = now.Add(time.Duration(rapid.IntRange(1, 30).Draw(t, "ms")) * time.Millisecond)
				var woken []uint64
				for i := 0; i < len(alarms); i++ {
					if a := alarms[i]; a.At <= now {
						list, _, again := q.Ring(a, now)
						woken = append(woken, tokensOf(list)...)
						if again.At != 0 {
							alarms = append(alarms, again)
						}
						alarms = slices.Delete(alarms, i, i+1)
						i--
					}
				}
				if l.armed && l.due <= now {
					require.Equal(t, l.ring(), woken)
				} else {
					require.Empty(t, woken)
				}
			},
			"": func(t *rapid.T) {
				require.Equal(t, len(l.waiters), q.Len())
				live := slices.ContainsFunc(alarms, func(a Alarm) bool { return a.At <= l.due })
				require.False(t, l.armed && !live, "no alarm is left for the release")
			},
		})
	})
}
