package prometheus_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	metrics "github.com/tikvx/tikvx/adapters/prometheus"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/ports"
)

// service is a watched client on a cluster of three stores. Store n leads the region of serviceKeys[n-1].
type service struct {
	*testing.T
	wall     *sim.Wall
	db       *tikvx.Client
	metrics  *metrics.Metrics
	registry *prometheus.Registry
}

var serviceKeys = []string{"a", "m", "x"}

// withService runs f in virtual time. The keys exist, and the service's client has not sent a request yet.
func withService(t *testing.T, f func(s *service)) {
	synctest.Test(t, func(t *testing.T) {
		first, wall, err := embed.Open(sim.Config{
			Splits: [][]byte{[]byte("m"), []byte("x")}, SafeTSInterval: time.Second,
		})
		require.NoError(t, err)
		defer first.Close(context.Background())
		wall.Do(func(w *sim.World) {
			for i, r := range w.Regions() {
				w.Transfer(r.ID, ports.StoreID(i+1))
			}
		})
		time.Sleep(time.Second)
		for _, key := range serviceKeys {
			require.NoError(t, write(t.Context(), first, key))
		}
		time.Sleep(3 * time.Second)
		s := &service{T: t, wall: wall, metrics: metrics.New(), registry: prometheus.NewPedanticRegistry()}
		require.NoError(t, s.registry.Register(s.metrics))
		s.db = s.open("service")
		defer s.db.Close(context.Background())
		f(s)
	})
}

// open opens a client that reports to the service's metrics.
func (s *service) open(name string) *tikvx.Client {
	db, err := embed.Client(s.wall, name, tikvx.WithHooks(s.metrics))
	require.NoError(s, err)
	s.metrics.Watch(db)
	return db
}

func write(ctx context.Context, db *tikvx.Client, keys ...string) error {
	return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) (err error) {
		for _, key := range keys {
			err = errors.Join(err, tx.Put([]byte(key), []byte("v")))
		}
		return err
	})
}

// read reads each key n times, in a view of its own.
func (s *service) read(n int, opts ...tikvx.SnapshotOption) {
	for range n {
		for _, key := range serviceKeys {
			require.NoError(s, s.db.View(s.Context(), func(ctx context.Context, snap *tikvx.Snapshot) error {
				_, err := snap.Get(ctx, []byte(key))
				return err
			}, opts...))
		}
	}
}

// readStale reads each key n times at the newest timestamp that is safe for stale reads.
func (s *service) readStale(n int, policy tikvx.ReplicaPolicy) {
	ts, err := s.db.StaleTimestamp(s.Context())
	require.NoError(s, err)
	s.readAt(ts, n, tikvx.StaleRead(), tikvx.ReplicaRead(policy))
}

func (s *service) readAt(ts ports.Timestamp, n int, opts ...tikvx.SnapshotOption) {
	for range n {
		for _, key := range serviceKeys {
			_, err := s.db.SnapshotAt(ts, opts...).Get(s.Context(), []byte(key))
			require.NoError(s, err)
		}
	}
}

// change runs five transactions on each key concurrently. Each holds its key for 100 ms.
func (s *service) change(db *tikvx.Client, keys []string, opts ...tikvx.TxnOption) {
	var tasks sync.WaitGroup
	for _, key := range keys {
		tasks.Go(func() {
			for range 5 {
				assert.NoError(s, db.Update(s.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
					_, err := tx.GetForUpdate(ctx, []byte(key))
					time.Sleep(100 * time.Millisecond)
					return errors.Join(err, tx.Put([]byte(key), []byte("v")))
				}, opts...))
			}
		})
	}
	tasks.Wait()
}

// value returns the value of a series, or a histogram's count. A series that does not exist is 0.
func (s *service) value(series string) float64 { return gather(s.T, s.registry)["tikvx_"+series] }

// mean returns the mean of a histogram, in seconds.
func (s *service) mean(series string) float64 {
	return s.value(series+" sum") / s.value(series)
}

func (s *service) latency(store int) float64 {
	return s.mean(fmt.Sprint("store_request_duration_seconds store=", store))
}

// total adds the series whose names start with prefix.
func (s *service) total(prefix string) (sum float64) {
	for name, value := range gather(s.T, s.registry) {
		if strings.HasPrefix(name, "tikvx_"+prefix) {
			sum += value
		}
	}
	return sum
}

func (s *service) lockSeconds() float64 {
	return s.value("lock_wait_seconds_total") + s.value("pause_seconds_total reason=txnTurn") +
		s.value("pause_seconds_total reason=txnRetry")
}

func TestHealthyDayShowsNoIncident(t *testing.T) {
	withService(t, func(s *service) {
		s.read(5)
		s.read(10, tikvx.ReplicaRead(tikvx.Mixed))
		s.read(5, tikvx.ReplicaRead(tikvx.Follower))
		s.read(5, tikvx.ReplicaRead(tikvx.PreferLeader))
		s.readStale(10, tikvx.Closest)
		s.change(s.db, serviceKeys, tikvx.Pessimistic())
		time.Sleep(time.Minute) // an idle client keeps its timestamp fresh

		for store := 1; store <= 3; store++ {
			require.Less(s, s.latency(store), 0.01)
		}
		require.Zero(s, s.total("store_state"))
		require.Less(s, s.mean("pd_wait_seconds kind=timestamp"), 0.01)
		require.Less(s, s.value("timestamp_age_seconds"), 3.0)
		require.LessOrEqual(s, s.value("pd_wait_seconds kind=region"), 3.0)
		require.Zero(s, s.total("request_failures_total"))
		require.Less(s, s.lockSeconds(), 0.01)
		require.Zero(s, s.value("locks_met_total result=resolved"))
		require.EqualValues(s, 60, s.value("replica_reads_total kind=replica"))
		require.EqualValues(s, 30, s.value("replica_reads_total kind=stale"))
		require.Zero(s, s.total("replica_read_fallbacks_total"), "a leader that the policy chose is no fallback")
	})
}

func TestSlowStoreIsNamed(t *testing.T) {
	withService(t, func(s *service) {
		s.wall.Do(func(w *sim.World) { w.QueueReads(2, 70*time.Millisecond) })
		s.read(10)
		require.InDelta(s, 0.071, s.latency(2), 0.005)
		require.Less(s, max(s.latency(1), s.latency(3)), 0.01)
		require.Zero(s, s.total("store_state"))
		// The 99th percentile is interpolated within the bucket of the slow reads.
		const gets = "call_duration_seconds call=get result=ok"
		require.EqualValues(s, 20, s.value(gets+" le=0.064"))
		require.EqualValues(s, 30, s.value(gets+" le=0.128"))
	})
}

func TestDeadStoreIsNamed(t *testing.T) {
	withService(t, func(s *service) {
		s.read(1)
		s.wall.Do(func(w *sim.World) { w.Crash(2) })
		s.read(3)
		time.Sleep(5 * time.Second)
		require.EqualValues(s, 2, s.value("store_state store=2"))
		require.EqualValues(s, 2, s.total("store_state"))
		require.Positive(s, s.value("request_failures_total reason=connection failed store=2"))
		require.EqualValues(s, 1, s.value("store_request_duration_seconds store=2"), "failed connections have no latency")

		s.wall.Do(func(w *sim.World) { w.Restart(2, "") })
		time.Sleep(time.Minute)
		require.Zero(s, s.total("store_state"))
	})
}

func TestSlowTimestampsAreVisible(t *testing.T) {
	withService(t, func(s *service) {
		s.wall.Do(func(w *sim.World) { w.DelayPD("service", 100*time.Millisecond) })
		s.read(10)
		require.EqualValues(s, 30, s.value("pd_wait_seconds kind=timestamp"))
		require.InDelta(s, 0.1, s.mean("pd_wait_seconds kind=timestamp"), 0.01)
		require.Less(s, max(s.latency(1), s.latency(2), s.latency(3)), 0.01)
	})
}

func TestUnreachablePDAgesTheTimestamp(t *testing.T) {
	withService(t, func(s *service) {
		s.read(1)
		s.wall.Do(func(w *sim.World) { w.SilencePD(ports.Forever) })
		time.Sleep(time.Minute)
		require.InDelta(s, 60, s.value("timestamp_age_seconds"), 2)

		require.NoError(s, s.db.Close(context.Background()))
		require.NotContains(s, gather(s.T, s.registry), "tikvx_timestamp_age_seconds", "a closed client has no age")

		late := s.open("late")
		defer late.Close(context.Background())
		time.Sleep(40 * time.Second)
		require.InDelta(s, 40, s.value("timestamp_age_seconds"), 1, "before the first timestamp, it counts from Open")

		s.wall.Do(func(w *sim.World) { w.ResumePD() })
		time.Sleep(20 * time.Second)
		require.Less(s, s.value("timestamp_age_seconds"), 3.0)
	})
}

func TestColdAndChurningRegionCacheIsVisible(t *testing.T) {
	withService(t, func(s *service) {
		s.wall.Do(func(w *sim.World) { w.DelayPD("service", 20*time.Millisecond) })
		s.read(1)
		require.Positive(s, s.value("pd_wait_seconds kind=region"))
		require.InDelta(s, 0.02, s.mean("pd_wait_seconds kind=region"), 0.005)

		for i := range 10 {
			s.wall.Do(func(w *sim.World) { assert.True(s, w.Split(w.Boundary([]byte{'l' - byte(i)}))) })
			s.read(1)
		}
		require.GreaterOrEqual(s, s.total("request_failures_total reason=epoch not match"), 10.0)
	})
}

func TestHotKeyIsNoSlowStore(t *testing.T) {
	hot := []string{"m", "m", "m"}
	t.Run("in one client", func(t *testing.T) {
		withService(t, func(s *service) {
			s.change(s.db, hot, tikvx.Pessimistic())
			require.Greater(s, s.lockSeconds(), 1.0)
			require.Less(s, s.latency(2), 0.01)
		})
	})
	t.Run("in two clients", func(t *testing.T) {
		withService(t, func(s *service) {
			other := s.open("other")
			defer other.Close(context.Background())
			var tasks sync.WaitGroup
			tasks.Go(func() { s.change(other, hot[:1], tikvx.Pessimistic()) })
			s.change(s.db, hot[:1], tikvx.Pessimistic())
			tasks.Wait()
			require.Greater(s, s.value("lock_wait_seconds_total"), 0.4)
			require.Less(s, s.latency(2), 0.01)
		})
	})
	t.Run("optimistic", func(t *testing.T) {
		withService(t, func(s *service) {
			s.change(s.db, hot)
			require.Greater(s, s.value("pauses_total reason=txnRetry"), 3.0)
		})
	})
}

// The limits are those of the alert KeysAreContended.
func TestOptimisticHotKeyRepeatsConflicts(t *testing.T) {
	// run lets six callers change a key of their choice for ten seconds. Each transaction works for 200 ms.
	run := func(s *service, keys int) (retries, repeated float64) {
		began := time.Now()
		var callers sync.WaitGroup
		for caller := range uint64(6) {
			random := rand.New(rand.NewPCG(caller, 1))
			callers.Go(func() {
				for time.Since(began) < 10*time.Second {
					key := fmt.Append(nil, random.IntN(keys))
					assert.NoError(s, s.db.Update(s.Context(), func(_ context.Context, tx *tikvx.Txn) error {
						time.Sleep(200 * time.Millisecond)
						return tx.Put(key, key)
					}))
				}
			})
		}
		callers.Wait()
		return s.value("pauses_total reason=txnRetry"), s.value("repeated_conflicts_total")
	}
	t.Run("one key", func(t *testing.T) {
		withService(t, func(s *service) {
			retries, repeated := run(s, 1)
			require.Greater(s, repeated, 0.5*10+0.3*retries)
		})
	})
	t.Run("ordinary conflicts", func(t *testing.T) {
		withService(t, func(s *service) {
			retries, repeated := run(s, 30)
			require.Greater(s, retries, 10.0)
			require.Less(s, repeated, 0.3*retries)
		})
	})
}

func TestConflictAfterAPessimisticLockIsNotRepeated(t *testing.T) {
	registry, m := prometheus.NewRegistry(), metrics.New()
	require.NoError(t, registry.Register(m))
	end := tikvx.CommitEnd{Outcome: tikvx.Aborted, Err: tikvx.ErrConflict}
	end.Cost.Pauses.Txns = time.Millisecond
	m.OnCommitEnd(t.Context(), end)
	end.Cost.Locking.Requests = 1
	m.OnCommitEnd(t.Context(), end)
	require.EqualValues(t, 1, gather(t, registry)["tikvx_repeated_conflicts_total"])
}

func TestLocksOfACrashedClientAreResolved(t *testing.T) {
	withService(t, func(s *service) {
		require.Contains(s, gather(s.T, s.registry), "tikvx_locks_met_total result=resolved")
		crashed, err := embed.Client(s.wall, "crashed", tikvx.WithDefaultTimeout(time.Second))
		require.NoError(s, err)
		s.wall.Do(func(w *sim.World) { err = w.Script("lose-request client=crashed verb=Commit times=1000000") })
		require.NoError(s, err)
		require.Equal(s, tikvx.Unknown, tikvx.OutcomeOf(write(s.Context(), crashed, serviceKeys...)))
		require.NoError(s, crashed.Close(context.Background()))
		time.Sleep(time.Minute)

		// The locks hold back the replicas' safe timestamp, so stale reads fall back, too.
		ts, err := s.db.TimestampBefore(s.Context(), 40*time.Second)
		require.NoError(s, err)
		s.readAt(ts, 1, tikvx.StaleRead(), tikvx.ReplicaRead(tikvx.Follower))
		require.EqualValues(s, 3, s.value("locks_met_total result=resolved"))
		require.EqualValues(s, 3, s.value("replica_reads_total kind=stale"))
		require.EqualValues(s, 3, s.value("replica_read_fallbacks_total kind=stale"))
	})
}

func TestFallbacksAreCounted(t *testing.T) {
	// lag holds back both followers of the first region, which serves a third of the reads.
	lag := func(s *service) {
		s.wall.Do(func(w *sim.World) {
			id := w.Regions()[0].ID
			assert.True(s, w.Lag(id, 2, time.Hour) && w.Lag(id, 3, time.Hour))
		})
		require.NoError(s, write(s.Context(), s.db, "a"))
	}
	t.Run("replica", func(t *testing.T) {
		withService(t, func(s *service) {
			lag(s)
			s.read(4, tikvx.ReplicaRead(tikvx.Follower))
			require.EqualValues(s, 12, s.value("replica_reads_total kind=replica"))
			require.EqualValues(s, 4, s.value("replica_read_fallbacks_total kind=replica"))
		})
	})
	t.Run("stale", func(t *testing.T) {
		withService(t, func(s *service) {
			lag(s)
			time.Sleep(2 * time.Minute)
			s.readStale(4, tikvx.Follower)
			require.EqualValues(s, 12, s.value("replica_reads_total kind=stale"))
			require.EqualValues(s, 4, s.value("replica_read_fallbacks_total kind=stale"))
		})
	})
	t.Run("no replica matches the policy", func(t *testing.T) {
		withService(t, func(s *service) {
			s.read(1, tikvx.ReplicaRead(tikvx.Learner))
			require.EqualValues(s, 3, s.value("replica_reads_total kind=replica"))
			require.EqualValues(s, 3, s.value("replica_read_fallbacks_total kind=replica"))
		})
	})
}

// Queries and recording rules name bucket bounds, so all released bounds must remain.
func TestBucketsKeepTheirBounds(t *testing.T) {
	withService(t, func(s *service) {
		s.read(1)
		values := gather(s.T, s.registry)
		for le := range strings.FieldsSeq("0.00025 0.001 0.004 0.016 0.064 0.256 1.024 4.096 16.384 65.536") {
			require.Contains(s, values, "tikvx_call_duration_seconds call=get result=ok le="+le)
			require.Contains(s, values, "tikvx_request_duration_seconds command=Get le="+le)
			require.Contains(s, values, "tikvx_store_request_duration_seconds store=1 le="+le)
		}
		series := 1 // the bucket +Inf
		for name := range values {
			if strings.HasPrefix(name, "tikvx_store_request_duration_seconds store=1") || name == "tikvx_store_state store=1" {
				series++
			}
		}
		require.Equal(s, 14, series)
	})
}
