package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// writeKey commits a value of the key "key".
func writeKey(ctx context.Context, db *app.Client, value string) error {
	return db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put(b("key"), b(value)) })
}

// labelZones puts the stores into zones, in the order of their IDs.
func labelZones(w *simtest.World, zones ...string) {
	w.Do(func(s *sim.World) {
		for i, zone := range zones {
			s.SetStoreRecord(ports.StoreID(i+1), sim.StoreRecord{Labels: []ports.Label{{Key: "zone", Value: zone}}})
		}
	})
}

// requestsByStore is a hook that counts requests.
type requestsByStore map[ports.StoreID]int

func (r requestsByStore) OnRequestStart(_ context.Context, s ports.RequestStart) context.Context {
	r[s.Store]++
	return nil
}

func (requestsByStore) OnRequestEnd(context.Context, ports.RequestEnd) {}

// The followers of the old region go on naming the busy leader, so that only PD knows where the key is.
func TestRegionSplitFromABusyStoreIsFoundWithAnyDeadline(t *testing.T) {
	for _, seconds := range []time.Duration{1, 2, 3, 4, 5, 7, 10, 40} {
		run(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *app.Client) {
			served := func() bool {
				ctx, cancel := context.WithTimeout(w.Context(), seconds*time.Second)
				defer cancel()
				_, err := db.Raw().Get(ctx, b("k"))
				return errors.Is(err, app.ErrNotFound)
			}
			require.True(w, served())
			w.Do(func(s *sim.World) {
				s.Split(b("m"))
				lower := s.Regions()[0]
				busy, _ := lower.Peer(lower.Leader)
				require.True(w, s.Transfer(lower.ID, busy.Store%3+1))
				// Unlike Overload, this leaves the store its leaders.
				require.NoError(w, s.Script(fmt.Sprintf("busy store=%d times=1000000", busy.Store)))
			})
			for failed := 1; !served(); failed++ {
				require.Less(w, failed, 3, "three calls of %d s in a row have failed", seconds)
			}
		})
	}
}

func TestClosestReadsFollowAReplicaWithinItsZone(t *testing.T) {
	for name, fail := range map[string]func(*sim.World){
		"crashed": func(s *sim.World) { s.Crash(3) },
		"busy":    func(s *sim.World) { s.Overload(3) },
		"stuck":   func(s *sim.World) { require.NoError(t, s.Script("lose-request store=3 times=1000000")) },
	} {
		run(t, sim.Config{Stores: 4}, func(w *simtest.World, _ *app.Client) {
			labelZones(w, "a", "b", "c", "c")
			sent := requestsByStore{}
			db := w.Client("reader", app.WithZone("c"), app.WithHooks(sent))
			w.NoErr(writeKey(w.Context(), db, "value"))
			read := func(seconds int) {
				clear(sent)
				for range seconds {
					snapshot, err := db.Snapshot(w.Context(), app.ReplicaRead(app.Closest))
					w.NoErr(err)
					_, err = snapshot.Get(w.Context(), b("key"))
					w.NoErr(err)
					time.Sleep(time.Second)
				}
			}
			read(10)
			w.Do(fail)
			read(10)
			w.Do(func(s *sim.World) { require.True(w, s.MovePeer(s.Regions()[0].ID, 3, 4)) })
			read(70)
			read(10)
			require.Equal(w, requestsByStore{4: 10}, sent, name)
		})
	}
}

// probeCounter is a monitor that counts probes and queries for single stores.
type probeCounter struct {
	probes, queries int
}

func (*probeCounter) Submitted(*sim.Attempt)                              {}
func (*probeCounter) Executed(*ports.Header, ports.Request, ports.Reply)  {}
func (*probeCounter) Answered(*sim.Attempt, ports.Reply)                  {}
func (*probeCounter) Unanswered(*sim.Attempt, ports.CauseKind)            {}
func (*probeCounter) Probed(*sim.Client, ports.Endpoint, ports.CauseKind) {}
func (c *probeCounter) Probing(*sim.Client, ports.Endpoint)               { c.probes++ }
func (c *probeCounter) Asked(_ *sim.Client, q *ports.Query) {
	if q.Kind == ports.QueryStore {
		c.queries++
	}
}

func TestDeadStoreIsProbedRarelyUntilACallWantsIt(t *testing.T) {
	for _, address := range []string{"", "elsewhere:20160"} {
		run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
			w.NoErr(writeKey(w.Context(), db, "1"))
			w.Do(func(s *sim.World) { s.Crash(1) })
			w.NoErr(writeKey(w.Context(), db, "2"))
			time.Sleep(3 * time.Minute)

			var seen probeCounter
			w.Do(func(s *sim.World) { s.Watch(&seen) })
			for range 20 { // these calls need the leader only
				w.NoErr(writeKey(w.Context(), db, "3"))
				time.Sleep(15 * time.Second)
			}
			require.InDelta(w, 5, seen.probes, 1, "probes in five minutes")
			require.LessOrEqual(w, seen.queries, 1)

			w.Do(func(s *sim.World) { s.Restart(1, address) })
			time.Sleep(time.Second)
			w.Do(func(s *sim.World) { require.True(w, s.Transfer(s.Regions()[0].ID, 1)) })
			require.True(w, db.Health().Stores[0].Unreachable)
			began := time.Now()
			w.NoErr(writeKey(w.Context(), db, "4"))
			require.Less(w, time.Since(began), 200*time.Millisecond)
		})
	}
}

func TestRemovedStoreIsForgotten(t *testing.T) {
	for _, record := range []sim.StoreRecord{{State: ports.StoreTombstone}, {Unknown: true}} {
		run(t, sim.Config{Stores: 4}, func(w *simtest.World, db *app.Client) {
			w.NoErr(writeKey(w.Context(), db, "1"))
			time.Sleep(2 * time.Second)
			require.Len(w, db.Health().Stores, 4)
			w.Do(func(s *sim.World) { s.Crash(4); s.SetStoreRecord(4, record) })
			time.Sleep(11 * time.Minute)
			require.Len(w, db.Health().Stores, 3, fmt.Sprint(record))
		})
	}
}

func TestKeyspaceThatIsNotEnabledIsNotUsed(t *testing.T) {
	cfg := sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 1, Name: "shop"}}}
	run(t, cfg, func(w *simtest.World, _ *app.Client) {
		ctx, tenant := w.Context(), w.Client("tenant", app.WithKeyspace("shop"))
		set := func(states ...ports.KeyspaceState) {
			for _, state := range states {
				w.NoErr(tenant.Admin().SetKeyspaceState(ctx, "shop", state))
			}
			time.Sleep(65 * time.Second)
		}
		open, err := tenant.Begin(ctx, app.Pessimistic())
		w.NoErr(err)
		_, err = open.Lock(ctx, [][]byte{b("key")})
		w.NoErr(err)
		w.NoErr(open.Put(b("key"), b("1")))

		set(ports.KeyspaceDisabled)
		_, err = open.Commit(ctx)
		require.ErrorIs(w, err, app.ErrRejected)
		require.ErrorContains(w, err, `the keyspace "shop" is disabled`)
		require.Equal(w, app.Aborted, app.OutcomeOf(err))
		require.ErrorIs(w, tenant.Raw().Put(ctx, b("key"), b("1")), app.ErrRejected)
		time.Sleep(time.Second)
		w.Do(func(s *sim.World) { require.Empty(w, s.Locks()) })

		set(ports.KeyspaceEnabled)
		w.NoErr(writeKey(ctx, tenant, "2"))
		set(ports.KeyspaceDisabled, ports.KeyspaceArchived, ports.KeyspaceTombstone)
		require.ErrorIs(w, writeKey(ctx, tenant, "3"), app.ErrRejected)
	})
}
