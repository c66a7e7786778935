package dump_test

import (
	"bytes"
	"context"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/ports"
)

type resident struct{ ID, Email, City string }

// town is a cluster with a table of residents, which has had Ada and Bob at the timestamp good.
type town struct {
	*simtest.World
	db            *app.Client
	space         tuple.Space
	ids           func(string) []byte
	residents     *table.Table[resident]
	good          ports.Timestamp
	whole, oneKey app.KeyRange
}

func inTown(t *testing.T, test func(*town)) {
	space := tuple.New("people")
	ids, emails := tuple.Of1[string](space.Sub("id")), tuple.Of1[string](space.Sub("email"))
	places := tuple.Of1[string](space.Sub("place"))
	for name, residents := range map[string]*table.Table[resident]{
		"Define": table.Define[resident](space, table.ID(ids, "ID"),
			table.UniqueOn(emails, "Email"), table.On(places, "City")),
		"New": table.New(tuple.Space(ids), func(r resident) []byte { return ids.Key(r.ID) },
			table.Unique(tuple.Space(emails), func(r resident) []byte { return emails.Key(r.Email) }),
			table.Sorted(tuple.Space(places), func(r resident) []byte { return places.Key(r.City) })),
	} {
		result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
			c := &town{World: w, db: db, space: space, ids: ids.Key, residents: residents}
			c.whole, c.oneKey = space.Range(), app.SingleKey(ids.Key("1"))
			c.put(resident{"1", "ada@", "Oslo"}, resident{"2", "bob@", "Oslo"})
			c.good = c.snapshot().TS()
			test(c)
		})
		require.Empty(t, result.Failures, name)
	}
}

func (c *town) snapshot() *app.Snapshot {
	s, err := c.db.Snapshot(c.Context())
	c.NoErr(err)
	return s
}

func (c *town) put(r ...resident) {
	c.NoErr(c.db.Update(c.Context(), func(ctx context.Context, tx *app.Txn) error {
		return c.residents.Put(ctx, tx, r...)
	}))
}

func (c *town) deleteAda() {
	c.NoErr(c.db.Update(c.Context(), func(ctx context.Context, tx *app.Txn) error {
		return c.residents.Delete(ctx, tx, c.ids("1"))
	}))
}

func (c *town) pairs() (pairs []app.KV) {
	for kv, err := range c.snapshot().Scan(c.Context()) {
		c.NoErr(err)
		pairs = append(pairs, kv)
	}
	return pairs
}

func (c *town) dump(r app.KeyRange) []byte {
	var file bytes.Buffer
	_, err := dump.Write(c.Context(), c.db, &file, dump.WriteOptions{Range: r})
	c.NoErr(err)
	return file.Bytes()
}

func (c *town) load(file []byte, opts dump.LoadOptions) func() error {
	return func() error {
		_, err := dump.Load(c.Context(), c.db, bytes.NewReader(file), opts)
		return err
	}
}

func (c *town) pipe(file []byte, opts dump.LoadOptions) func() error {
	return func() error {
		_, err := dump.Load(c.Context(), c.db, struct{ io.Reader }{bytes.NewReader(file)}, opts)
		return err
	}
}

func (c *town) flashback(r app.KeyRange, opts ...app.RangeOption) func() error {
	return func() error {
		_, err := c.db.Admin().Flashback(c.Context(), r, c.good, func(app.FlashbackJob) error { return nil }, opts...)
		return err
	}
}

func (c *town) remove(r app.KeyRange, opts ...app.RangeOption) func() error {
	return func() error {
		_, err := c.db.DeleteRange(c.Context(), r, opts...)
		return err
	}
}

// refuses requires that each write fails because of the table, and changes nothing.
func (c *town) refuses(writes ...func() error) {
	before := c.pairs()
	for i, write := range writes {
		var e *app.Error
		require.ErrorAs(c, write(), &e, "write %d", i)
		require.Equal(c, app.ErrMisuse, e.Code, "write %d", i)
		require.Contains(c, e.Text, "IgnoreTables")
		require.NotContains(c, e.Error(), "people")
		require.True(c, c.whole.Contains(e.Key))
		require.Equal(c, before, c.pairs(), "write %d", i)
	}
}

// accepts requires that each write succeeds, and leaves an intact table.
func (c *town) accepts(writes ...func() error) {
	for i, write := range writes {
		require.NoError(c, write(), "write %d", i)
		require.NoError(c, c.residents.Check(c.Context(), c.snapshot()), "write %d", i)
	}
}

func TestAPartOfATableIsNotRestored(t *testing.T) {
	t.Parallel()
	inTown(t, func(c *town) {
		all := c.dump(app.KeyRange{})
		c.deleteAda()
		for _, part := range []app.KeyRange{c.oneKey, c.space.Sub("id").Range(), c.space.Sub("email").Range()} {
			c.refuses(c.flashback(part), c.load(all, dump.LoadOptions{Range: part, Replace: true}),
				c.load(all, dump.LoadOptions{Range: part, Overwrite: true}), c.pipe(all, dump.LoadOptions{Range: part}))
		}
		beside := c.space.Sub("idea").Range()
		c.accepts(c.flashback(beside), c.load(all, dump.LoadOptions{Range: beside, Replace: true}),
			c.flashback(c.whole), c.flashback(app.KeyRange{}), c.load(all, dump.LoadOptions{Range: c.whole, Replace: true}))
		c.deleteAda()
		c.accepts(c.load(all, dump.LoadOptions{Replace: true}))
		c.deleteAda()
		c.NoErr(c.flashback(c.oneKey, app.IgnoreTables())())
		require.ErrorIs(c, c.residents.Check(c.Context(), c.snapshot()), table.ErrCorrupt)
	})
}

func TestRecordsDoNotComeBackWithoutTheirIndexes(t *testing.T) {
	t.Parallel()
	inTown(t, func(c *town) {
		records := c.space.Sub("id").Range()
		intact, part, whole := c.pairs(), c.dump(records), c.dump(c.whole)
		c.accepts(c.remove(c.whole))
		c.refuses(c.flashback(records), c.load(part, dump.LoadOptions{}), c.pipe(part, dump.LoadOptions{}),
			c.load(part, dump.LoadOptions{Overwrite: true}), c.load(part, dump.LoadOptions{Edited: true}))
		for _, opts := range []dump.LoadOptions{{}, {Overwrite: true}, {Edited: true}} {
			c.accepts(c.remove(c.whole), c.load(whole, opts), c.remove(c.whole), c.pipe(whole, opts))
			require.Equal(c, intact, c.pairs())
		}
	})
}

func TestInterruptedLoadOfATableIsFinished(t *testing.T) {
	t.Parallel()
	inTown(t, func(c *town) {
		whole := c.dump(c.whole)
		rest := app.KeyRange{Start: c.ids("2"), End: c.whole.End}
		for _, opts := range []dump.LoadOptions{{}, {Overwrite: true}, {Replace: true}, {Edited: true}} {
			for _, load := range []func([]byte, dump.LoadOptions) func() error{c.load, c.pipe} {
				c.NoErr(c.remove(rest, app.IgnoreTables())())
				c.accepts(load(whole, opts))
			}
		}
	})
}

func TestOverwriteDoesNotMixTwoStatesOfATable(t *testing.T) {
	t.Parallel()
	inTown(t, func(c *town) {
		all, overwrite := c.dump(app.KeyRange{}), dump.LoadOptions{Overwrite: true}
		c.deleteAda()
		c.accepts(c.load(all, overwrite)) // the table becomes the dump's
		c.put(resident{"4", "dan@", "Bern"})
		c.accepts(c.load(all, overwrite)) // the table stays as it is
		c.deleteAda()
		c.put(resident{"2", "bob@", "Rome"}, resident{"3", "ada@", "Oslo"})
		c.refuses(c.load(all, overwrite), c.pipe(all, overwrite),
			c.load(all, dump.LoadOptions{Overwrite: true, Edited: true}))
	})
}

func TestAPartOfATableIsNotDeleted(t *testing.T) {
	t.Parallel()
	inTown(t, func(c *town) {
		admin, ctx := c.db.Admin(), c.Context()
		time.Sleep(time.Hour)
		_, err := admin.GC(ctx, 10*time.Minute)
		c.NoErr(err)
		for _, part := range []app.KeyRange{c.oneKey, c.space.Sub("place").Range()} {
			c.refuses(c.remove(part), func() error { return admin.DestroyRange(ctx, part, app.UnusedSince(c.good)) },
				func() error {
					_, err := admin.DeleteRange(ctx, part)
					return err
				})
		}
		c.accepts(c.remove(c.space.Sub("other").Range()))
		c.NoErr(c.remove(c.space.Sub("id").Range())()) // the indexes are no longer listed
		c.NoErr(c.remove(c.space.Sub("place").Range())())
	})
}

func TestATableWithoutIndexesNeedsNoGuard(t *testing.T) {
	t.Parallel()
	inTown(t, func(c *town) {
		space := tuple.New("visitors")
		ids := tuple.Of1[string](space.Sub("id"))
		c.residents, c.ids = table.Define[resident](space, table.ID(ids, "ID")), ids.Key
		c.put(resident{ID: "1"}, resident{ID: "2"})
		c.good = c.snapshot().TS()
		all, one := c.dump(app.KeyRange{}), app.SingleKey(ids.Key("1"))
		intact := c.pairs()
		for _, restore := range []func() error{c.flashback(one), c.load(all, dump.LoadOptions{Range: one})} {
			c.accepts(c.remove(one), restore)
			require.Equal(c, intact, c.pairs())
		}
	})
}

func TestOnlyARangeThatCanHoldATableWaitsForCatalogs(t *testing.T) {
	t.Parallel()
	inTown(t, func(c *town) {
		all := c.dump(app.KeyRange{})
		for _, r := range []app.KeyRange{c.whole, app.PrefixRange([]byte("user/"))} {
			for _, restore := range []func() error{c.flashback(r), c.load(all, dump.LoadOptions{Range: r, Replace: true})} {
				began := time.Now()
				c.NoErr(restore())
				require.Equal(c, r.Overlaps(c.whole), time.Since(began) >= time.Second)
			}
		}
	})
}

func TestSpacesWithoutAParentAreRestoredTogether(t *testing.T) {
	t.Parallel()
	inTown(t, func(c *town) {
		records, index := tuple.New("guests"), tuple.New("guests_by_email")
		c.ids = tuple.Of1[string](records).Key
		c.residents = table.New(records, func(r resident) []byte { return c.ids(r.ID) },
			table.Unique(index, func(r resident) []byte { return tuple.Of1[string](index).Key(r.Email) }))
		c.whole = app.KeyRange{Start: records.Range().Start, End: index.Range().End}
		c.put(resident{ID: "1", Email: "ada@"})
		c.good = c.snapshot().TS()
		all := c.dump(app.KeyRange{})
		c.put(resident{ID: "1", Email: "new@"})
		for _, part := range []app.KeyRange{records.Range(), index.Range()} {
			c.refuses(c.flashback(part), c.load(all, dump.LoadOptions{Range: part, Replace: true}))
		}
		c.accepts(c.flashback(c.whole), c.load(all, dump.LoadOptions{Range: c.whole, Replace: true}))
		c.deleteAda()
		c.NoErr(c.flashback(records.Range(), app.IgnoreTables())())
		c.accepts(c.flashback(index.Range(), app.IgnoreTables()))
	})
}

func TestAnEmptyIndexIsNotRestoredAlone(t *testing.T) {
	t.Parallel()
	inTown(t, func(c *town) {
		index := c.space.Sub("email").Range()
		entries := c.dump(index)
		c.NoErr(c.db.Update(c.Context(), func(ctx context.Context, tx *app.Txn) error {
			return c.residents.Delete(ctx, tx, c.ids("1"), c.ids("2"))
		}))
		c.refuses(c.flashback(index), c.load(entries, dump.LoadOptions{Replace: true}), c.load(entries, dump.LoadOptions{}),
			c.load(entries, dump.LoadOptions{Overwrite: true}), c.pipe(entries, dump.LoadOptions{}))
		c.NoErr(c.remove(c.whole)()) // no catalog lists the index any longer
		c.NoErr(c.flashback(index)())
		c.NoErr(c.load(entries, dump.LoadOptions{Replace: true})())
	})
}
