package scenarios_test

import (
	"context"
	"fmt"
	"iter"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/ports"
)

// arguments holds what a caller may reuse as soon as a call has returned.
type arguments struct {
	opts   []app.ScanOption
	ranges []app.KeyRange
	data   []byte
}

// requireCopiesArguments checks that a sequence yields the same items, in each loop, after its arguments have changed.
func requireCopiesArguments[T any](t *testing.T, name string, call func(arguments) iter.Seq2[T, error]) {
	t.Helper()
	items := func(seq iter.Seq2[T, error]) (list []T) {
		for item, err := range seq {
			require.NoError(t, err, name)
			list = append(list, item)
		}
		return list
	}
	a := arguments{[]app.ScanOption{app.Before(b("b"))}, []app.KeyRange{keyRange("a", "b")}, b("a")}
	seq, want := call(a), items(call(a))
	printed := fmt.Sprint(want) // the items may share memory with the arguments
	a.opts[0], a.ranges[0].Start[0], a.ranges[0].End[0], a.data[0] = app.From(b("c")), 'c', 'd', 'c'
	require.NotEqual(t, printed, fmt.Sprint(items(call(a))), name)
	a.ranges[0] = keyRange("d", "e")
	for range 2 {
		require.Equal(t, printed, fmt.Sprint(items(seq)), name)
	}
}

func TestSequencesCopyTheirArgumentsAtTheCall(t *testing.T) {
	t.Parallel()
	cfg := sim.Config{Splits: keyList("b", "c", "d")}
	runTask(t, cfg, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
		require.NoError(t, put(ctx, db, "a", "1", "c", "2"))
		s, err := db.Snapshot(ctx)
		require.NoError(t, err)
		tx, err := db.Begin(ctx)
		require.NoError(t, err)
		require.NoError(t, putPairs(tx, "a=3", "c=4"))
		savepoint, admin, direct := tx.Savepoint(), db.Admin(), query.NewDirect(db)
		for name, r := range map[string]app.Reader{"Snapshot.Scan": s, "Txn.Scan": tx} {
			requireCopiesArguments(t, name, func(a arguments) iter.Seq2[app.KV, error] { return r.Scan(ctx, a.opts...) })
		}
		requireCopiesArguments(t, "ScanVersions", func(a arguments) iter.Seq2[app.Version, error] {
			return s.ScanVersions(ctx, a.opts...)
		})
		requireCopiesArguments(t, "Writes", func(a arguments) iter.Seq2[app.Write, error] { return tx.Writes(a.opts...) })
		requireCopiesArguments(t, "Before", func(a arguments) iter.Seq2[app.Write, error] {
			return savepoint.Before(a.opts...)
		})
		requireCopiesArguments(t, "Regions", func(a arguments) iter.Seq2[app.Region, error] {
			return admin.Regions(ctx, a.ranges[0])
		})
		requireCopiesArguments(t, "Buckets", func(a arguments) iter.Seq2[app.Bucket, error] {
			return admin.Buckets(ctx, a.ranges[0])
		})
		requireCopiesArguments(t, "Locate", func(a arguments) iter.Seq2[query.Piece, error] {
			return direct.Locate(ctx, a.ranges)
		})
		requireCopiesArguments(t, "Stream", func(a arguments) iter.Seq2[[]byte, error] {
			return direct.Stream(ctx, 1, sim.MethodSpell, a.data)
		})
		holder, err := beginAndLock(ctx, db, "a")
		require.NoError(t, err)
		requireCopiesArguments(t, "Locks", func(a arguments) iter.Seq2[app.Lock, error] {
			return admin.Locks(ctx, a.ranges[0], holder.StartTS())
		})
		require.NoError(t, holder.Rollback(ctx))
	})
}

func TestRawSequencesCopyTheirArgumentsAtTheCall(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{RawKeys: true}, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		raw := db.Raw()
		for _, key := range keyList("a", "c") {
			require.NoError(t, raw.Put(ctx, key, key))
		}
		w.InstallPlugin("echo", func(pairs []ports.Pair, data []byte) ([]byte, error) {
			return fmt.Append(nil, pairs, data), nil
		})
		requireCopiesArguments(t, "Scan", func(a arguments) iter.Seq2[app.KV, error] { return raw.Scan(ctx, a.opts...) })
		requireCopiesArguments(t, "ScanRanges", func(a arguments) iter.Seq2[app.KV, error] {
			return raw.ScanRanges(ctx, a.ranges, a.opts...)
		})
		requireCopiesArguments(t, "Coprocessor", func(a arguments) iter.Seq2[[]byte, error] {
			return raw.Coprocessor(ctx, "echo", "*", a.ranges[0], a.data)
		})
	})
}
