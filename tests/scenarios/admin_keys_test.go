package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
)

// adminKeys is the kind of keys that a method of Admin works on.
type adminKeys int

const (
	// takesNoKeys: the method behaves the same for raw and transactional keys.
	takesNoKeys adminKeys = iota
	// takesEitherKind: the method works on the regions of the selected kind of keys.
	takesEitherKind
	// takesTxnKeys: the method fails with ErrMisuse for raw keys.
	takesTxnKeys
)

// adminFixture is a cluster on which a method of Admin is called. The key "user/1" exists in each kind of keys that the
// client uses. Transactional keys are split at "user/t", and raw keys at "user/r".
type adminFixture struct {
	w   *simtest.World
	ctx context.Context
	db  *tikvx.Client
	// admin is the Admin under test. split is the region boundary in its kind of keys.
	admin *tikvx.Admin
	split string
	// past is a timestamp before the keys were written.
	past tikvx.Timestamp
}

var adminRange = tikvx.PrefixRange(b("user/"))

// adminMethods has a valid call of each method of Admin.
var adminMethods = map[string]struct {
	keys adminKeys
	// removes is true if the call removes the transactional key.
	removes bool
	call    func(s *adminFixture) error
}{
	"DeleteRange": {takesTxnKeys, true, func(s *adminFixture) error {
		return errorOf(s.admin.DeleteRange(s.ctx, adminRange))
	}},
	"DestroyRange": {takesTxnKeys, true, func(s *adminFixture) error {
		time.Sleep(time.Hour)
		s.w.NoErr(errorOf(s.db.Admin().GC(s.ctx, 10*time.Minute)))
		return s.admin.DestroyRange(s.ctx, adminRange, tikvx.UnusedSince(s.past))
	}},
	"Flashback": {takesTxnKeys, true, func(s *adminFixture) error {
		return errorOf(s.admin.Flashback(s.ctx, adminRange, s.past, func(tikvx.FlashbackJob) error { return nil }))
	}},
	"ResumeFlashback": {takesTxnKeys, true, func(s *adminFixture) error {
		save := tikvx.SaveFlashback(func(tikvx.FlashbackJob) error { return nil })
		return errorOf(s.admin.ResumeFlashback(s.ctx, s.flashback(adminRange, true), save))
	}},
	"CancelFlashback": {takesTxnKeys, false, func(s *adminFixture) error {
		return s.admin.CancelFlashback(s.ctx, adminRange, s.flashback(adminRange, true).StartTS)
	}},
	"EndFlashback": {takesTxnKeys, false, func(s *adminFixture) error {
		return s.admin.EndFlashback(s.ctx, s.flashback(tikvx.PrefixRange(b("order/")), false))
	}},
	"EstimateGarbage": {takesTxnKeys, false, func(s *adminFixture) error {
		return errorOf(s.admin.EstimateGarbage(s.ctx, adminRange, 0))
	}},
	"Versions": {takesTxnKeys, false, func(s *adminFixture) error {
		return errorOf(s.admin.Versions(s.ctx, b("user/1")))
	}},
	"TxnStatus": {takesTxnKeys, false, func(s *adminFixture) error {
		tx, err := s.db.Begin(s.ctx)
		s.w.NoErr(err)
		s.w.NoErr(tx.Put(b("user/2"), b("account")))
		id, err := tx.ID()
		s.w.NoErr(errors.Join(err, tx.Rollback(s.ctx)))
		return errorOf(s.admin.TxnStatus(s.ctx, id))
	}},
	"Locks": {takesTxnKeys, false, func(s *adminFixture) error {
		return errorOfLoop(s.admin.Locks(s.ctx, adminRange, tikvx.MaxTimestamp))
	}},
	"ResolveLocks": {takesTxnKeys, false, func(s *adminFixture) error {
		return errorOf(s.admin.ResolveLocks(s.ctx, adminRange, s.past))
	}},

	"Regions": {takesEitherKind, false, func(s *adminFixture) error {
		return s.checkSplit(loopedKeys(s.admin.Regions(s.ctx, adminRange), func(r tikvx.Region) []byte {
			return r.Range.Start
		}))
	}},
	"Buckets": {takesEitherKind, false, func(s *adminFixture) error {
		return s.checkSplit(loopedKeys(s.admin.Buckets(s.ctx, adminRange), func(b tikvx.Bucket) []byte {
			return b.Range.Start
		}))
	}},
	"ForEachRegion": {takesEitherKind, false, func(s *adminFixture) error {
		var starts []string
		_, err := s.admin.ForEachRegion(s.ctx, adminRange, func(_ context.Context, r tikvx.KeyRange) error {
			starts = append(starts, string(r.Start))
			return nil
		}, tikvx.Parallel(1))
		return s.checkSplit(starts, err)
	}},
	"SplitRegions": {takesEitherKind, false, func(s *adminFixture) error {
		_, err := s.admin.SplitRegions(s.ctx, [][]byte{b("user/z")}, tikvx.Scatter())
		s.w.NoErr(err)
		time.Sleep(time.Minute)
		starts, err := loopedKeys(s.admin.Regions(s.ctx, adminRange), func(r tikvx.Region) []byte { return r.Range.Start })
		if !slices.Equal(starts[1:], []string{s.split, "user/z"}) {
			s.w.Errorf("regions begin at %q", starts)
		}
		return err
	}},

	"Raw": {takesNoKeys, false, func(s *adminFixture) error { return errorOf(s.admin.Raw().Stores(s.ctx)) }},
	"WithParallel": {takesNoKeys, false, func(s *adminFixture) error {
		return errorOf(s.admin.WithParallel(2).Stores(s.ctx))
	}},
	"IgnoringBackups": {takesNoKeys, false, func(s *adminFixture) error {
		return errorOf(s.admin.IgnoringBackups().Stores(s.ctx))
	}},
	"Stores":    {call: func(s *adminFixture) error { return errorOf(s.admin.Stores(s.ctx)) }},
	"LockWaits": {call: func(s *adminFixture) error { return errorOf(s.admin.LockWaits(s.ctx)) }},
	"ClusterID": {call: func(s *adminFixture) error {
		if id := s.admin.ClusterID(); id != s.db.Admin().ClusterID() {
			return fmt.Errorf("cluster %d", id)
		}
		return nil
	}},
	"GC":      {call: func(s *adminFixture) error { return errorOf(s.admin.GC(s.ctx, time.Hour)) }},
	"GCState": {call: func(s *adminFixture) error { return errorOf(s.admin.GCState(s.ctx)) }},
	"ServeGC": {call: func(s *adminFixture) error {
		ctx, cancel := context.WithTimeout(s.ctx, 10*time.Minute)
		defer cancel()
		if err := s.admin.ServeGC(ctx, time.Hour); !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		return nil
	}},
	"SetBarrier": {call: func(s *adminFixture) error {
		return s.admin.SetBarrier(s.ctx, tikvx.Barrier{Name: "backup", TS: s.past, TTL: time.Minute})
	}},
	"StartGlobalBarrier": {call: func(s *adminFixture) error {
		return errorOf(s.admin.StartGlobalBarrier(s.ctx, "backup", time.Minute))
	}},
	"SetGlobalBarrier": {call: func(s *adminFixture) error {
		barrier, err := s.admin.StartGlobalBarrier(s.ctx, "backup", time.Minute)
		s.w.NoErr(err)
		return s.admin.SetGlobalBarrier(s.ctx, barrier)
	}},
	"DeleteGlobalBarrier":  {call: func(s *adminFixture) error { return s.admin.DeleteGlobalBarrier(s.ctx, "backup") }},
	"MinTimestamp":         {call: func(s *adminFixture) error { return errorOf(s.admin.MinTimestamp(s.ctx)) }},
	"Scattering":           {call: func(s *adminFixture) error { return errorOf(s.admin.Scattering(s.ctx, 1)) }},
	"DeleteBarrier":        {call: func(s *adminFixture) error { return s.admin.DeleteBarrier(s.ctx, "backup") }},
	"ExternalTimestamp":    {call: func(s *adminFixture) error { return errorOf(s.admin.ExternalTimestamp(s.ctx)) }},
	"SetExternalTimestamp": {call: func(s *adminFixture) error { return s.admin.SetExternalTimestamp(s.ctx, s.past) }},
	"Keyspaces":            {call: func(s *adminFixture) error { return errorOf(s.admin.Keyspaces(s.ctx)) }},
	"CreateKeyspace":       {call: func(s *adminFixture) error { return errorOf(s.admin.CreateKeyspace(s.ctx, "blog")) }},
	"SetKeyspaceState": {call: func(s *adminFixture) error {
		return s.admin.SetKeyspaceState(s.ctx, "shop", ports.KeyspaceEnabled)
	}},
}

func errorOfLoop[T any](seq iter.Seq2[T, error]) error {
	return errorOf(loopedKeys(seq, func(T) []byte { return nil }))
}

// methodNames returns the sorted names of the exported methods of a type.
func methodNames[T any]() (names []string) {
	typ := reflect.TypeFor[T]()
	for method := range typ.Methods() {
		names = append(names, method.Name)
	}
	return names
}

// flashback runs a flashback of transactional keys and returns its job. With interrupt, it stops before any region is
// prepared.
func (s *adminFixture) flashback(r tikvx.KeyRange, interrupt bool) (job tikvx.FlashbackJob) {
	interrupted := errors.New("interrupted")
	_, err := s.db.Admin().Flashback(s.ctx, r, s.past, func(saved tikvx.FlashbackJob) error {
		if job = saved; interrupt {
			return interrupted
		}
		return nil
	})
	if !errors.Is(err, interrupted) {
		s.w.NoErr(err)
	}
	return job
}

// checkSplit checks that the range has two parts, and that the second starts at s.split. It returns err.
func (s *adminFixture) checkSplit(starts []string, err error) error {
	if len(starts) != 2 || starts[1] != s.split {
		s.w.Errorf("parts begin at %q, want the second one at %q", starts, s.split)
	}
	return err
}

func newAdminFixture(w *simtest.World, db *tikvx.Client) *adminFixture {
	s := &adminFixture{w: w, ctx: w.Context(), db: db, admin: db.Admin(), split: "user/t"}
	var err error
	s.past, err = db.Timestamp(s.ctx)
	w.NoErr(err)
	w.NoErr(db.Update(s.ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(b("user/1"), b("account")) }))
	w.NoErr(errorOf(db.Admin().SplitRegions(s.ctx, [][]byte{b("user/t")})))
	return s
}

// check calls a method, and checks its error and whether the transactional key still exists.
func (s *adminFixture) check(name string, raw bool) {
	m := adminMethods[name]
	var want, wantGet error
	switch {
	case raw && m.keys == takesTxnKeys:
		want = tikvx.ErrMisuse
	case m.removes:
		wantGet = tikvx.ErrNotFound
	}
	if err := m.call(s); !errors.Is(err, want) {
		s.w.Errorf("the call: %v, want %v", err, want)
	}
	if _, err := s.db.SnapshotAt(tikvx.MaxTimestamp).Get(s.ctx, b("user/1")); !errors.Is(err, wantGet) {
		s.w.Errorf("the transactional key: %v, want %v", err, wantGet)
	}
}

func TestAdminTouchesOnlyTheChosenKindOfKeys(t *testing.T) {
	t.Parallel()
	require.Equal(t, methodNames[*tikvx.Admin](), slices.Sorted(maps.Keys(adminMethods)), "each method needs a row")
	cfg := sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 7, Name: "shop"}}}
	for name := range adminMethods {
		for kind, raw := range map[string]bool{"transactional": false, "raw": true} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				run(t, cfg, func(w *simtest.World, _ *tikvx.Client) {
					db := w.Client("shop", tikvx.WithKeyspace("shop"))
					s := newAdminFixture(w, db)
					w.NoErr(db.Raw().Put(s.ctx, b("user/1"), b("cached")))
					w.NoErr(errorOf(db.Admin().Raw().SplitRegions(s.ctx, [][]byte{b("user/r")})))
					time.Sleep(time.Minute) // PD learns about splits from region heartbeats
					if raw {
						s.admin, s.split = db.Admin().Raw(), "user/r"
					}
					s.check(name, raw)
					if v, err := db.Raw().Get(s.ctx, b("user/1")); string(v) != "cached" {
						w.Errorf("the raw key: %q, %v", v, err)
					}
				})
			})
		}
	}
}

// Outside a keyspace, a client that has not used any keys yet would accept transactional keys. Its Admin for raw keys
// must still leave them unchanged.
func TestRawAdminOfANewClientLeavesTransactionalKeys(t *testing.T) {
	t.Parallel()
	for name, m := range adminMethods {
		if m.keys != takesTxnKeys {
			continue
		}
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				s := newAdminFixture(w, db)
				s.admin = w.Client("new").Admin().Raw()
				s.check(name, true)
			})
		})
	}
}
