package table_test

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/ports"
)

// countReads returns a function that returns the number of requests for a key since its last call.
func (w world) countReads(key []byte) (take func() int) {
	n := 0
	w.Intercept(ports.VerbBatchGet, func(x *sim.Exchange) {
		for _, k := range x.Request.(*ports.BatchGetRequest).Keys {
			if bytes.Equal(k, key) {
				n++
			}
		}
	})
	return func() (taken int) {
		taken, n = n, 0
		return taken
	}
}

func miss(t recs, key []byte) txnFunc {
	return func(ctx context.Context, tx *app.Txn) error { return except(get(t, key)(ctx, tx), app.ErrNotFound) }
}

func pageOf(t recs, keys app.KeyRange) txnFunc {
	return func(ctx context.Context, tx *app.Txn) error {
		_, _, err := t.Page(ctx, tx, table.Query{Range: keys, Limit: 5})
		return err
	}
}

// An entry counts without the catalog only if it leads to a live record that has its key.
func TestOnlyAHitProvesItself(t *testing.T) {
	run(t, func(w world) {
		w.do(put(mortal, rec{ID: "1", Email: "hit"}, rec{ID: "2", Email: "moved"}, rec{ID: "3", Email: "deleted"},
			rec{ID: "4", Email: "expired", N: w.in(time.Second)}))
		reads := w.countReads(catalogKey)
		w.do(get(mortal, emails.Key("hit")))
		require.Zero(w, reads())
		w.NoErr(bare.DropUndeclared(w.ctx, w.db))
		w.do(put(bare, rec{ID: "2", Email: "missed"}, rec{ID: "5", Email: "expired"}), del(bare, "3"))
		w.do(get(mortal, emails.Key("hit")))
		for _, email := range []string{"moved", "deleted", "expired", "missed"} {
			require.ErrorIs(w, w.try(get(mortal, emails.Key(email))), table.ErrNotReady, email)
		}
	})
}

func TestCachedCallsReadTheCatalogOnceASecond(t *testing.T) {
	described := define[rec](table.UniqueOn(userEmails, "Email")).WithCachedCatalog()
	run(t, func(w world) {
		w.do(put(described, rec{ID: "1", Email: "x"}))
		catalogs, descriptions := w.countReads(tuple.Space(userIDs).Key()), w.countReads(users.Key())
		write := put(described, rec{ID: "1", Email: "x"})
		for end := time.Now().Add(3 * time.Second); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
			w.do(write, miss(described, userEmails.Key("y")), pageOf(described, userEmails.Range()))
			w.NoErr(errors.Join(w.try(write, app.Pessimistic()), w.db.Batch(w.ctx, write)))
		}
		require.Equal(w, []int{4, 4}, []int{catalogs(), descriptions()})

		weak := w.snapshot().With(app.ReadCommitted())
		for _, r := range []app.Reader{ownReader{w.snapshot()}, weak, w.Client("other").SnapshotAt(weak.TS())} {
			require.ErrorIs(w, errorOf(described.Get(w.ctx, r, userEmails.Key("y"))), app.ErrNotFound)
			require.Equal(w, 1, catalogs())
		}
	})
}

// Otherwise each deployment of an index would bring the hot key back.
func TestCacheServesWritesWhileAnIndexIsUnlistedOrBuilding(t *testing.T) {
	run(t, func(w world) {
		w.do(put(bare, rec{ID: "1"}))
		reads, write := w.countReads(catalogKey), put(full.WithCachedCatalog(), rec{ID: "1"})
		for range 2 {
			reads()
			w.do(write, write, write)
			require.Equal(w, 1, reads())
			w.startBuild(full)
			time.Sleep(2 * time.Second)
		}
	})
}

func TestCacheOnlyPermits(t *testing.T) {
	cached, old := withEmail.WithCachedCatalog(), bare.WithCachedCatalog()
	run(t, func(w world) {
		w.do(put(bare, rec{ID: "1"}))
		w.pastWait(withEmail, emails, catalogKey)
		require.ErrorIs(w, w.try(miss(cached, emails.Key("x"))), table.ErrNotReady)
		w.NoErr(w.build(withEmail))
		w.do(miss(cached, emails.Key("x")))

		require.ErrorIs(w, w.try(put(old, rec{ID: "1"})), table.ErrOutdated)
		w.do(bypass(catalogKey, `{"indexes":{}}`), put(old, rec{ID: "1"}))
	})
}

// A write that adds its members to a cached description would undo a newer change of the stored one.
func TestCachedDescriptionIsNotChanged(t *testing.T) {
	type noted struct{ ID, Note string }
	run(t, func(w world) {
		old := define[token]().WithCachedCatalog()
		w.do(save(old, token{ID: "1"}), touch(old, "1"))
		w.do(save(define[revocableToken](), revocableToken{ID: "1", Revoked: true}))
		w.refuses(table.ErrOutdated, touch(old, "1"))
		w.do(save(define[noted]().WithCachedCatalog(), noted{ID: "2"}))
		require.Len(w, w.description().Members, 4)
	})
}

func TestUncommittedCatalogIsNotCached(t *testing.T) {
	cached := withEmail.WithCachedCatalog()
	run(t, func(w world) {
		tx := w.begin(inOrder(put(withEmail, rec{ID: "1"}), put(cached, rec{ID: "2"}), pageOf(cached, emails.Range())))
		w.NoErr(tx.Rollback(w.ctx))
		w.do(put(bare, rec{ID: "1", Email: "x"}))
		require.ErrorIs(w, w.try(miss(cached, emails.Key("x"))), table.ErrNotReady)
	})
}

func TestOldSnapshotUsesNoNewerCatalog(t *testing.T) {
	cached := withCity.WithCachedCatalog()
	run(t, func(w world) {
		w.do(put(bare, rec{ID: "1", City: "a"}))
		w.pastWait(withCity, cities, catalogKey)
		before := w.snapshot()
		w.NoErr(errors.Join(w.build(withCity), errorOf(w.inCity(cached, "a"))))
		_, _, err := cached.Page(w.ctx, before, table.Query{Range: cities.Range(), Limit: 1})
		require.ErrorIs(w, err, table.ErrNotReady)
	})
}

// The writer has missed the listing, and begins almost a second after it. It commits just after the build has ended.
func TestCachedWriterCannotOutlastTheWaitOfABuild(t *testing.T) {
	old := bare.WithCachedCatalog()
	run(t, func(w world) {
		w.do(put(bare, rec{ID: "1", City: "a"}), put(old, rec{ID: "1", City: "a"}))
		build := background(func() error { return w.build(withCity) })
		time.Sleep(450 * time.Millisecond)
		tx := w.begin(put(old, rec{ID: "2", City: "a"}))
		w.NoErr(build())
		require.Less(w, w.snapshot().TS().Time().Sub(tx.StartTS().Time()), time.Minute)
		require.ErrorIs(w, errorOf(tx.Commit(w.ctx)), app.ErrTxnTooOld)
		w.requireReady("city")
	})
}

// The reader has just cached the catalog when the index is dropped, by DropUndeclared or by an old writer.
func TestCachedReaderStopsBeforeWritersDo(t *testing.T) {
	for _, index := range []table.Index[rec]{byCity, byCity.Later()} {
		run(t, func(w world) {
			cached := declare(index).WithCachedCatalog()
			w.do(put(cached, rec{ID: "1", City: "a"}))
			w.NoErr(errorOf(w.inCity(cached, "a")))
			if write := put(bare, rec{ID: "2", City: "a"}); w.try(write) != nil {
				w.NoErr(bare.DropUndeclared(w.ctx, w.db))
				w.do(write)
			}
			require.ErrorIs(w, errorOf(w.inCity(cached, "a")), table.ErrNotReady)
		})
	}
}

// Between the two steps, a build makes the index ready again, and a reader caches that.
func TestDropStartsAgainAfterABuild(t *testing.T) {
	cached := withCity.WithCachedCatalog()
	for _, mode := range []app.TxnOption{nil, app.Pessimistic()} {
		run(t, func(w world) {
			w.do(put(withCity, rec{ID: "1", City: "a"}))
			dropper := w.Client("dropper", app.WithTxnDefaults(mode))
			drop := background(func() error { return bare.DropUndeclared(w.ctx, dropper) })
			time.Sleep(900 * time.Millisecond)
			require.Equal(w, "building", stateOf(w.data(), "city"))
			w.do(bypass(tuple.Space(cities).Key(), `{"since":1}`))
			w.NoErr(errors.Join(w.build(withCity), errorOf(w.inCity(cached, "a")), drop()))
			w.do(put(bare, rec{ID: "2", City: "a"}))
			require.ErrorIs(w, errorOf(w.inCity(cached, "a")), table.ErrNotReady)
		})
	}
}

type job = func(context.Context, *app.Client) error

// restorePoint returns functions that restore the current data, by a load and by a flashback. After an error,
// the next call continues.
func (w world) restorePoint(keys app.KeyRange) (load, flashback job) {
	var file bytes.Buffer
	to := w.snapshot().TS()
	w.NoErr(errorOf(dump.Write(w.ctx, w.db, &file, dump.WriteOptions{Range: keys})))
	load = func(ctx context.Context, db *app.Client) error {
		return errorOf(dump.Load(ctx, db, bytes.NewReader(file.Bytes()), dump.LoadOptions{Replace: true}))
	}
	var unfinished *app.FlashbackJob
	save := func(job app.FlashbackJob) error { unfinished = &job; return nil }
	return load, func(ctx context.Context, db *app.Client) (err error) {
		if unfinished == nil {
			_, err = db.Admin().Flashback(ctx, keys, to, save)
		} else {
			_, err = db.Admin().ResumeFlashback(ctx, *unfinished, app.SaveFlashback(save))
		}
		if err == nil || errors.Is(err, app.ErrRejected) { // the job has ended
			unfinished = nil
		}
		return err
	}
}

// allTables has the keys of all tables of these tests.
var allTables = app.KeyRange{Start: []byte{2}, End: []byte{3}}

// The restored catalog lists an index that the cached one lacks.
func TestWriteAfterARestoreUsesTheRestoredCatalog(t *testing.T) {
	cached := withCity.WithCachedCatalog()
	for _, isLoad := range []bool{true, false} {
		run(t, func(w world) {
			w.do(put(withCity, rec{ID: "1", City: "a"}))
			load, restore := w.restorePoint(allTables)
			if isLoad {
				restore = load
			}
			w.NoErr(bare.DropUndeclared(w.ctx, w.db))
			w.do(put(cached, rec{ID: "2", City: "a"}))
			w.NoErr(restore(w.ctx, w.db))
			w.do(put(cached, rec{ID: "3", City: "a"}))
			w.requireReady("city")
		})
	}
}
