package guide

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/ports"
)

// productCount fills two pages of the second of productRegions.
const productCount = 300

var (
	productRegions = sim.Config{Splits: [][]byte{productIDs.Key(10), append(productIDs.Key(290), 0xff)}}
	noLog          = slog.New(slog.DiscardHandler)
)

// stockProducts stores n products whose price in dollars is their ID.
func stockProducts(w *simtest.World, db *tikvx.Client, n int) {
	var all []product
	for id := range n {
		all = append(all, product{ID: id, Price: id})
	}
	w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
		return products.Put(ctx, tx, all...)
	}))
}

// requireCents checks that n products exist, and that each price was converted once. It returns the sum of Sold.
func requireCents(w *simtest.World, db *tikvx.Client, n int) (sold int) {
	s := snapshot(w, db)
	all, _, err := products.Page(w.Context(), s, table.Query{Range: productIDs.Range(), Limit: 2 * productCount})
	w.NoErr(err)
	require.Len(w, all, n)
	for _, p := range all {
		require.Equal(w, product{ID: p.ID, Version: 1, Price: 100 * p.ID, Sold: p.Sold}, p)
		sold += p.Sold
	}
	w.NoErr(products.Check(w.Context(), s))
	return sold
}

func sell(ctx context.Context, db *tikvx.Client, id int) error {
	return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		return products.Update(ctx, tx, productIDs.Key(id), func(p *product) error { p.Sold++; return nil })
	})
}

func TestMigrationUnderFaultsLosesNoWrite(t *testing.T) {
	simtest.Check(t, productRegions, func(w *simtest.World, db *tikvx.Client) {
		n := 21
		if w.Seed()%8 == 7 && !testing.Short() {
			n = productCount
		}
		stockProducts(w, db, n)
		retryingProcess(w, "job", func(ctx context.Context, db *tikvx.Client) error {
			return migratePrices(ctx, db, noLog)
		})
		sold, unknown := 0, 0
		w.Go("shop", func(ctx context.Context) error {
			for i := range 10 {
				switch tikvx.OutcomeOf(sell(ctx, db, i%3*n/3)) {
				case tikvx.Committed:
					sold++
				case tikvx.Unknown:
					unknown++
				default:
				}
			}
			return nil
		})
		w.Wait()
		stored := requireCents(w, db, n)
		require.GreaterOrEqual(w, stored, sold)
		require.LessOrEqual(w, stored, sold+unknown)
	})
}

func TestMigrationOvertakesABusyWriter(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		stockProducts(w, db, 20)
		done, sold := false, 0
		w.Go("shop", func(ctx context.Context) (err error) {
			for ; !done && err == nil; sold++ {
				err = sell(ctx, db, sold%2)
			}
			return err
		})
		w.Go("job", func(ctx context.Context) error {
			defer func() { done = true }()
			return migratePrices(ctx, db, noLog)
		})
		w.Wait()
		require.Equal(w, sold, requireCents(w, db, 20))
	})
}

// A writer changes a record during each attempt. If it converts the record, the next attempt has less to write.
func TestMigrationNeedsBusyWritersToStoreTheNewVersion(t *testing.T) {
	for _, c := range []struct {
		writer  Upgrader[product]
		options []tikvx.TxnOption
		want    error
	}{
		{toCents, nil, nil},
		{func(context.Context, *tikvx.Txn, *product) (bool, error) { return false, nil }, nil, tikvx.ErrConflict},
		{toCents, []tikvx.TxnOption{tikvx.Serializable()}, tikvx.ErrConflict},
	} {
		simulate(t, func(w *simtest.World, db *tikvx.Client) {
			stockProducts(w, db, 3)
			upgrade := func(ctx context.Context, tx *tikvx.Txn, p *product) (bool, error) {
				if p.ID == 0 {
					w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
						return products.Update(ctx, tx, productIDs.Key(0), func(p *product) error {
							p.Sold++
							_, err := c.writer(ctx, tx, p)
							return err
						})
					}))
				}
				return toCents(ctx, tx, p)
			}
			job := w.Client("job", tikvx.WithDefaultTimeout(time.Second), tikvx.WithTxnDefaults(c.options...))
			require.ErrorIs(w, Migrate(w.Context(), job, products, productIDs.Range(), upgrade, nil), c.want)
			if c.want == nil {
				require.Equal(w, 2, requireCents(w, db, 3))
			}
		})
	}
}

// The default timeout ends before the minute in which a table's transaction must commit.
func TestMigrationOfASlowPageTimesOut(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		stockProducts(w, db, 2)
		slow := func(ctx context.Context, tx *tikvx.Txn, p *product) (bool, error) {
			time.Sleep(35 * time.Second) // virtual time
			return toCents(ctx, tx, p)
		}
		require.ErrorIs(w, Migrate(w.Context(), db, products, productIDs.Range(), slow, nil), tikvx.ErrUnavailable)
		ctx, cancel := context.WithTimeout(w.Context(), time.Hour)
		defer cancel()
		require.ErrorIs(w, Migrate(ctx, db, products, productIDs.Range(), slow, nil), tikvx.ErrTxnTooOld)
	})
}

// While the first page of the large region is in flight, a writer changes one of its records and deletes another.
func TestMigrationRereadsAPageAfterAConflictAndASplit(t *testing.T) {
	for _, options := range [][]tikvx.TxnOption{nil, {tikvx.Pessimistic()}, {tikvx.Serializable()}} {
		result := simtest.Try(t, productRegions, 1, func(w *simtest.World, db *tikvx.Client) {
			stockProducts(w, db, productCount)
			ctx, disturbed, regions := w.Context(), false, 0
			upgrade := func(_ context.Context, tx *tikvx.Txn, p *product) (bool, error) {
				if p.ID == 20 && !disturbed {
					disturbed = true
					w.NoErr(sell(ctx, db, 20))
					w.NoErr(db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
						return products.Delete(ctx, tx, productIDs.Key(21))
					}))
					_, err := db.Admin().SplitRegions(ctx, [][]byte{productIDs.Key(100), productIDs.Key(280)})
					w.NoErr(err)
				}
				return toCents(ctx, tx, p)
			}
			job := w.Client("job", tikvx.WithTxnDefaults(options...))
			w.NoErr(Migrate(ctx, job, products, productIDs.Range(), upgrade, func(r tikvx.RangeReport) {
				regions = r.Regions
			}))
			require.Equal(w, 1, requireCents(w, db, productCount-1))
			require.Equal(w, 3, regions)
		})
		require.Empty(t, result.Failures)
	}
}

func TestMigrationConvertsOnceAfterAnUnknownOutcome(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		stockProducts(w, db, productCount)
		time.Sleep(time.Second) // virtual time
		remove := w.Intercept(ports.VerbCommit, func(x *sim.Exchange) { x.OnReply(func(ports.Reply) { x.Drop() }) })
		require.Equal(w, tikvx.Unknown, tikvx.OutcomeOf(migratePrices(w.Context(), db, noLog)))
		remove()
		w.NoErr(migratePrices(w.Context(), db, noLog))
		w.Intercept(ports.VerbPrewrite, func(*sim.Exchange) { w.Errorf("a run after the last one writes") })
		w.NoErr(migratePrices(w.Context(), db, noLog))
		requireCents(w, db, productCount)
	})
}

func TestMigrationNamesARecordThatCannotBeDecoded(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		stockProducts(w, db, productCount)
		put(w, db, productIDs.Key(270), "not JSON")
		err := migratePrices(ctx, db, noLog)
		require.ErrorIs(w, err, table.ErrCorrupt)
		var e *tikvx.Error
		require.ErrorAs(w, err, &e)
		require.Equal(w, productIDs.Key(270), e.Key)

		w.NoErr(db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Delete(e.Key) }))
		w.NoErr(products.Build(ctx, db, table.BuildOptions{Repair: true}))
		w.NoErr(migratePrices(ctx, db, noLog))
		requireCents(w, db, productCount-1)
	})
}

// The regions' pages conflict on the counter.
func TestMigrationUpdatesACounterWithItsPages(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		stockProducts(w, db, productCount)
		ctx, counter, failure := w.Context(), []byte("converted"), errors.New("no exchange rate")
		upgrade := func(ctx context.Context, tx *tikvx.Txn, p *product) (bool, error) {
			if p.ID == 280 && failure != nil {
				return false, failure
			}
			if changed, err := toCents(ctx, tx, p); !changed {
				return false, err
			}
			n, err := parseCounter(tx.Get(ctx, counter))
			return true, errors.Join(err, tx.Put(counter, []byte(strconv.Itoa(n+1))))
		}
		require.ErrorIs(w, Migrate(ctx, db, products, productIDs.Range(), upgrade, nil), failure)
		failure = nil
		w.NoErr(Migrate(ctx, db, products, productIDs.Range(), upgrade, nil))
		requireCents(w, db, productCount)
		converted, err := parseCounter(snapshot(w, db).Get(ctx, counter))
		w.NoErr(err)
		require.Equal(w, productCount, converted)
	})
}

// The sessions expire in the order of their keys, and faster than a page can commit, for longer than the job's timeout.
// The second one lives on, so that the page which always fails has a record that must not be left out.
func TestMigrationOvertakesExpiringRecords(t *testing.T) {
	const count, interval = 800, 10 * time.Millisecond
	for _, option := range []tikvx.TxnOption{nil, tikvx.Pessimistic()} {
		simulate(t, func(w *simtest.World, db *tikvx.Client) {
			ctx := w.Context()
			w.NoErr(db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
				all := make([]session, count)
				for i := range all {
					all[i] = session{ID: fmt.Sprintf("%03d", i), User: "ADA"}
					all[i].Expires = tx.StartTS().Time().Add(time.Duration(i) * interval)
				}
				all[1].Expires = time.Time{}
				return sessions.Put(ctx, tx, all...)
			}))
			var slowed *tikvx.Txn
			upgrade := func(_ context.Context, tx *tikvx.Txn, s *session) (changed bool, _ error) {
				if tx != slowed {
					slowed = tx
					time.Sleep(20 * interval) // virtual time
				}
				changed = s.User != "ada"
				s.User = "ada"
				return changed, nil
			}
			job := w.Client("job", tikvx.WithDefaultTimeout(count*interval/2), tikvx.WithTxnDefaults(option))
			require.NoError(w, Migrate(ctx, job, sessions, sessionIDs.Range(), upgrade, nil), "%T", option)
			live, _, err := sessions.Page(ctx, snapshot(w, db), table.Query{Range: sessionIDs.Range(), Limit: count})
			w.NoErr(err)
			require.Greater(w, len(live), count/3, "the migration has waited for the sessions to expire")
			for _, s := range live {
				require.Equal(w, "ada", s.User, s.ID)
			}
		})
	}
}
