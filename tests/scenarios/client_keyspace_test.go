package scenarios_test

import (
	"context"
	"iter"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Clients of two keyspaces use the same transactional and raw keys, and never see each other's data.
func TestKeyspacesAreIsolated(t *testing.T) {
	t.Parallel()
	for _, api := range []sim.API{sim.APIAny, sim.APIV2} {
		one, wall, err := embed.Open(sim.Config{Keyspaces: testKeyspaces(), API: api}, app.WithKeyspace("app"))
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		two, err := embed.Client(wall, "two", app.WithKeyspace("other"))
		require.NoError(t, err)
		for i, db := range []*app.Client{one, two} {
			value := []byte{byte('1' + i)}
			require.NoError(t, db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
				for _, k := range []string{"\x00", "a", "b", "\xff\xff\xff\xff\xff"} {
					if err := tx.Put([]byte(k), value); err != nil {
						return err
					}
				}
				return nil
			}))
			raw := db.Raw()
			require.NoError(t, raw.Put(ctx, []byte("a"), append(value, 'r')))
			require.NoError(t, raw.Put(ctx, []byte("c"), append(value, 'r')))
		}
		for i, db := range []*app.Client{one, two} {
			value := string(byte('1' + i))
			snap, err := db.Snapshot(ctx)
			require.NoError(t, err)
			want := []string{"\x00=" + value, "a=" + value, "b=" + value, "\xff\xff\xff\xff\xff=" + value}
			require.Equal(t, want, pairTexts(t, snap.Scan(ctx)))
			slices.Reverse(want)
			require.Equal(t, want, pairTexts(t, snap.Scan(ctx, app.Reverse())))
			require.Equal(t, []string{"a=" + value + "r", "c=" + value + "r"}, pairTexts(t, db.Raw().Scan(ctx)))
			require.Equal(t, []string{"c=" + value + "r", "a=" + value + "r"}, pairTexts(t, db.Raw().Scan(ctx, app.Reverse())))
			require.NoError(t, db.Raw().DeleteRange(ctx, []byte{0}, nil))
			require.Empty(t, pairTexts(t, db.Raw().Scan(ctx)))
		}
		require.NoError(t, two.Close(ctx))
		require.NoError(t, one.Close(ctx))
	}
}

func pairTexts(t *testing.T, pairs func(func(app.KV, error) bool)) []string {
	var list []string
	for kv, err := range pairs {
		require.NoError(t, err)
		list = append(list, string(kv.Key)+"="+string(kv.Value))
	}
	return list
}

func TestOpenRejectsUnusableKeyspaces(t *testing.T) {
	t.Parallel()
	db, wall, err := embed.Open(sim.Config{Keyspaces: testKeyspaces()})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close(context.Background())) }()
	for name, want := range map[string]string{
		"none":   `PD has no keyspace "none"`,
		"closed": `the keyspace "closed" is disabled`,
		"":       "empty",
		"a b":    "has other characters than letters, digits, hyphens and underscores",
	} {
		_, err := embed.Client(wall, "c", app.WithKeyspace(name))
		require.ErrorContains(t, err, want)
	}
}

// eventSink stores PD's reply.
type eventSink struct{ ports.Event }

// Post implements [ports.Sink].
func (a *eventSink) Post(ev ports.Event) { a.Event = ev }

// A keyspace with keyspace-level GC has two safe points: its own and the cluster's. Reads check the higher safe point,
// and a hold blocks both safe points.
func TestHoldBlocksKeyspaceAndClusterSafePoints(t *testing.T) {
	t.Parallel()
	w, err := sim.New(sim.Config{Chooser: sim.Boring{}, Keyspaces: testKeyspaces()})
	require.NoError(t, err)
	defer w.Close()
	db, _, err := embed.Tasks(w, "db", 1, app.WithKeyspace("other"))
	require.NoError(t, err)
	pd, ended := w.Client("pd"), false
	w.Go("test", func(task *sim.Task) {
		ctx, cancel := embed.Context(w, time.Hour)
		defer cancel()
		advance := func() ports.Timestamp {
			now, err := db.Timestamp(ctx)
			require.NoError(t, err)
			var a eventSink
			request := &ports.AdminRequest{Kind: ports.AdminAdvanceTxnSafePoint, Keyspace: 8, TS: now}
			pd.Administer(request, w.Now().Add(time.Second), ports.Tok{Gen: 1}, &a)
			task.Sleep(time.Second)
			require.Equal(t, ports.AdminAccepted, a.Admin.Refusal)
			return a.Admin.New
		}
		require.NoError(t, put(ctx, db, "k", "1"))
		old, err := db.Snapshot(ctx)
		require.NoError(t, err)
		hold, err := old.Hold(ctx)
		require.NoError(t, err)
		require.Len(t, liveBarriers(ctx, t, db), 1, "the cluster has one, too")
		require.Equal(t, old.TS(), advance(), "the hold keeps the safe point of the keyspace back")
		require.NoError(t, hold.Release(ctx))
		require.Greater(t, advance(), old.TS())
		task.Sleep(2 * ports.SafePointAge)
		_, err = old.Get(ctx, []byte("k"))
		require.ErrorIs(t, err, app.ErrTooOld)
		require.NoError(t, db.Close(ctx))
		ended = true
	})
	require.True(t, w.Run(w.Now().Add(24*time.Hour), func() bool { return ended }))
}

func TestDestroyRangeStaysInItsKeyspace(t *testing.T) {
	t.Parallel()
	codec := key.Codec{Keyspace: &key.Keyspace{ID: 7}}
	m, out := &admin.Stores{}, &sm.Effects{}
	m.Init(admin.StoresSpec{Verb: ports.VerbUnsafeDestroyRange, Stores: []ports.Endpoint{{Store: 1}}})
	m.Step(&sm.Env{Codec: codec}, &ports.Event{Kind: ports.EventStart}, out)
	sent := out.List[0].Request.(*ports.UnsafeDestroyRangeRequest).Range
	require.Equal(t, "x\x00\x00\x07 x\x00\x00\x08", string(sent.Start)+" "+string(sent.End))
}

func TestCreateKeyspaceRejectsLongAndDuplicateNames(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		name := strings.Repeat("k", 20)
		_, err := db.Admin().CreateKeyspace(w.Context(), name+"k")
		require.ErrorIs(w, err, tikvx.ErrMisuse)
		_, err = db.Admin().CreateKeyspace(w.Context(), name)
		w.NoErr(err)
		_, err = db.Admin().CreateKeyspace(w.Context(), name)
		require.ErrorIs(w, err, tikvx.ErrRejected)
	})
}

func TestOpenWaitsUntilAKeyspaceIsSplit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		keyspace    string
		split, took time.Duration
		err         error
		text        string
	}{
		"soon":    {keyspace: "DEFAULT", split: 7 * time.Second, took: 7 * time.Second},
		"never":   {"DEFAULT", time.Hour, 40 * time.Second, tikvx.ErrUnavailable, "has not split"},
		"unknown": {"other", time.Hour, 0, tikvx.ErrRejected, "no keyspace"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				db, _, err := embed.Open(sim.Config{KeyspaceSplitTime: c.split}, tikvx.WithKeyspace(c.keyspace))
				require.InDelta(t, c.took, time.Since(began), float64(time.Second))
				require.ErrorIs(t, err, c.err)
				if err != nil {
					require.ErrorContains(t, err, c.text)
					return
				}
				require.NoError(t, db.Close(t.Context()))
			})
		})
	}
}

func TestOpenWaitsUntilPDHasKeyspaces(t *testing.T) {
	t.Parallel()
	runOnWall(t, sim.Config{}, func(t *testing.T, wall *sim.Wall, _ *tikvx.Client) {
		bootstrap := time.Now().Add(5 * time.Second) // PD has no keyspaces until its first store has started
		wall.Do(func(w *sim.World) {
			w.InterceptPD(func(x *sim.PDExchange) {
				if x.Admin == nil || !time.Now().Before(bootstrap) {
					return
				}
				reply := &ports.AdminReply{}
				if x.Admin.Kind == ports.AdminKeyspace {
					reply.Refusal = ports.AdminRefusedNoKeyspace
				}
				x.Answer(sim.PDReply{Admin: reply})
			})
		})
		db, err := embed.Client(wall, "early", tikvx.WithKeyspace("DEFAULT"))
		require.NoError(t, err)
		require.GreaterOrEqual(t, time.Now(), bootstrap)
		require.NoError(t, db.Close(t.Context()))
	})
}

// runInKeyspace runs a scenario with a client of a keyspace. disable disables the keyspace, and returns once the client
// has detected that.
func runInKeyspace(t *testing.T, test func(w *simtest.World, db *tikvx.Client, disable func())) {
	t.Helper()
	cfg := sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 1, Name: "shop"}}}
	run(t, cfg, func(w *simtest.World, _ *tikvx.Client) {
		db := w.Client("tenant", tikvx.WithKeyspace("shop"))
		test(w, db, func() {
			w.NoErr(db.Admin().SetKeyspaceState(w.Context(), "shop", ports.KeyspaceDisabled))
			time.Sleep(65 * time.Second)
		})
	})
}

func TestScanEndsWithItsPageInADisabledKeyspace(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"snapshot", "transaction", "raw"} {
		runInKeyspace(t, func(w *simtest.World, db *tikvx.Client, disable func()) {
			ctx := w.Context()
			for _, k := range []string{"a", "b", "c", "d"} {
				commitPairs(w, db, k, "v")
				w.NoErr(db.Raw().Put(ctx, b(k), b("v")))
			}
			snapshot, err := db.Snapshot(ctx)
			w.NoErr(err)
			tx, err := db.Begin(ctx)
			w.NoErr(err)
			scans := map[string]iter.Seq2[tikvx.KV, error]{
				"snapshot":    snapshot.Scan(ctx, tikvx.PageSize(2)),
				"transaction": tx.Scan(ctx, tikvx.PageSize(2)),
				"raw":         db.Raw().Scan(ctx, tikvx.PageSize(2)),
			}
			var got []error
			for _, err := range scans[kind] {
				if got = append(got, err); len(got) == 1 {
					disable()
				}
			}
			require.Len(w, got, 3, kind)
			require.ErrorIs(w, got[2], tikvx.ErrRejected, kind)
			w.NoErr(tx.Rollback(ctx))
		})
	}
}

func TestPipelinedWritesStopInADisabledKeyspace(t *testing.T) {
	t.Parallel()
	runInKeyspace(t, func(w *simtest.World, db *tikvx.Client, disable func()) {
		tx, err := db.Begin(w.Context(), tikvx.Pipelined(), smallBuffer)
		w.NoErr(err)
		w.NoErr(tx.Put(b("first"), b("v")))
		w.NoErr(tx.Flush(w.Context()))
		disable()
		require.ErrorIs(w, loadRows(tx), tikvx.ErrRejected)
		require.Equal(w, 1, storedLocks(w))
		w.NoErr(tx.Rollback(w.Context()))
	})
}

// A client of another keyspace must get an error. Without the error, that client would report a committed transaction
// as aborted.
func TestResolveOutcomeFromAnotherKeyspaceIsMisuse(t *testing.T) {
	t.Parallel()
	w, err := sim.New(sim.Config{Chooser: sim.Boring{}, Keyspaces: testKeyspaces(), API: sim.APIV2})
	require.NoError(t, err)
	defer w.Close()
	db, _, err := embed.Tasks(w, "db", 1, app.WithKeyspace("app"))
	require.NoError(t, err)
	other, _, err := embed.Tasks(w, "other", 1, app.WithKeyspace("other"))
	require.NoError(t, err)
	done := false
	w.Go("test", func(task *sim.Task) {
		ctx, cancel := embed.Context(w, time.Minute)
		defer cancel()
		tx, err := db.Begin(ctx)
		require.NoError(t, err)
		require.NoError(t, tx.Put([]byte("k"), []byte("v")))
		name, err := tx.ID()
		require.NoError(t, err)
		_, err = tx.Commit(ctx)
		require.NoError(t, err)
		id, err := app.ParseTxnID(name.String())
		require.NoError(t, err)
		_, err = other.ResolveOutcome(context.WithoutCancel(ctx), id)
		require.ErrorIs(t, err, app.ErrMisuse)
		require.Equal(t, app.Unknown, app.OutcomeOf(err))
		_, err = db.ResolveOutcome(ctx, id)
		require.NoError(t, err)
		_, err = other.Admin().ResumeFlashback(ctx, app.FlashbackJob{Keyspace: "app"})
		require.ErrorIs(t, err, app.ErrMisuse)
		require.ErrorContains(t, err, `keyspace "app"`)
		done = true
	})
	w.Run(w.Now().Add(time.Hour), func() bool { return done })
	require.True(t, done)
}

// The reply to CreateKeyspace is lost, and the retry finds that the keyspace exists. The first attempt has created the
// keyspace, so the outcome must not be NotApplied.
func TestRetriedCreateKeyspaceNeverReportsNotApplied(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{Chooser: sim.Boring{}}, func(ctx context.Context, other *app.Client, _ *sim.Task, w *sim.World) {
		lost := 0
		onAdminReply(w, func(x *sim.PDExchange, _ *ports.AdminReply) {
			if x.Admin.Kind == ports.AdminCreateKeyspace && lost == 0 {
				lost++
				x.Fail(ports.CauseConnection)
			}
		})
		db, _, err := embed.Tasks(w, "admin", 1)
		require.NoError(t, err)
		_, err = db.Admin().CreateKeyspace(ctx, "mine")
		require.Equal(t, 1, lost)
		list, failure := other.Admin().Keyspaces(ctx)
		require.NoError(t, failure)
		require.Equal(t, "mine", list[len(list)-1].Name, "it was made")
		if err != nil && app.OutcomeOf(err) == app.NotApplied {
			t.Errorf("the keyspace was made by this call, which is %v: %v", app.OutcomeOf(err), err)
		}
		require.NoError(t, db.Close(ctx))
	})
}

func TestKeyspaceThatIsNotEnabledIsNotUsed(t *testing.T) {
	t.Parallel()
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
		w.NoErr(put(ctx, tenant, "key", "2"))
		set(ports.KeyspaceDisabled, ports.KeyspaceArchived, ports.KeyspaceTombstone)
		require.ErrorIs(w, put(ctx, tenant, "key", "3"), app.ErrRejected)
	})
}

// The conflict of a checked read names the key as the caller has given it, although TiKV reports a newer version by its
// encoded key. The second key is longer than one group of the encoding, and the third begins with the prefix.
func TestConflictOfCheckedReadNamesItsKey(t *testing.T) {
	t.Parallel()
	for _, k := range keyList("a", "account/1", "x\x00\x00\x07a") {
		c := newClusterWith(t, sim.Config{Keyspaces: testKeyspaces()})
		db, _ := c.client("confined", app.WithKeyspace("app"))
		snap := db.SnapshotAt(c.now(), app.ReadCommittedChecked())
		var failures []error
		c.must(func(ctx context.Context) error {
			err := db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put(k, []byte("1")) })
			failures = []error{
				errorOf(snap.Get(ctx, k)), errorOf(snap.BatchGet(ctx, [][]byte{k})), errorOfLoop(snap.Scan(ctx)),
				errorOfLoop(snap.Scan(ctx, app.Reverse())),
			}
			return err
		})
		for _, err := range failures {
			var e *app.Error
			require.ErrorAs(t, err, &e)
			require.Equal(t, app.ErrConflict, e.Code)
			require.Equal(t, k, e.Key)
		}
	}
}
