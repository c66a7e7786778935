package client_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/audit"
	"github.com/tikvx/tikvx/app/record"
)

// auditAfterLoss commits five keys, lets the cluster lose "n" if asked to, reads, and audits the record.
func auditAfterLoss(t *testing.T, lose bool, read func(context.Context, *tikvx.Snapshot) error) audit.Report {
	var log bytes.Buffer
	run(t, sim.Config{Splits: [][]byte{b("m"), b("o")}}, func(w *simtest.World, unrecorded *tikvx.Client) {
		ctx, db := w.Context(), w.Client("recorded", tikvx.WithRecord(&log, 1))
		w.NoErr(db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) (err error) {
			for _, k := range []string{"a", "b", "n", "o", "z"} {
				err = errors.Join(err, tx.Put(b(k), b("v")))
			}
			return err
		}))
		if lose {
			_, err := unrecorded.Admin().DeleteRange(ctx, tikvx.PrefixRange(b("n")))
			w.NoErr(err)
		}
		w.NoErr(db.View(ctx, read))
		w.NoErr(db.Close(ctx))
	})
	return auditOf(t, &log)
}

func auditOf(t *testing.T, log *bytes.Buffer) audit.Report {
	report, err := audit.Check([]audit.Source{{Open: func() (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(log.Bytes())), nil
	}}}, record.All)
	require.NoError(t, err)
	return report
}

func TestAuditNoticesKeyThatScanMisses(t *testing.T) {
	for name, c := range map[string]struct {
		opts   []tikvx.ScanOption
		covers bool
	}{
		"all":              {nil, true},
		"reverse":          {[]tikvx.ScanOption{tikvx.Reverse()}, true},
		"keys only":        {[]tikvx.ScanOption{tikvx.KeysOnly()}, true},
		"short pages":      {[]tikvx.ScanOption{tikvx.PageSize(1)}, true},
		"reverse pages":    {[]tikvx.ScanOption{tikvx.PageSize(1), tikvx.Reverse()}, true},
		"prefix":           {[]tikvx.ScanOption{tikvx.Prefix(b("n"))}, true},
		"limit behind":     {[]tikvx.ScanOption{tikvx.Limit(3)}, true},
		"limit before":     {[]tikvx.ScanOption{tikvx.Limit(1)}, false},
		"reverse limit":    {[]tikvx.ScanOption{tikvx.Limit(1), tikvx.Reverse()}, false},
		"range that ends":  {[]tikvx.ScanOption{tikvx.Range(nil, b("n"))}, false},
		"sample of a scan": {[]tikvx.ScanOption{tikvx.Sample(2)}, false},
	} {
		t.Run(name, func(t *testing.T) {
			scan := func(ctx context.Context, s *tikvx.Snapshot) error {
				for _, err := range s.Scan(ctx, c.opts...) {
					if err != nil {
						return err
					}
				}
				return nil
			}
			require.Empty(t, auditAfterLoss(t, false, scan).Found)
			found := auditAfterLoss(t, true, scan).Found
			if !c.covers {
				require.Empty(t, found)
				return
			}
			require.Len(t, found, 1)
			require.Equal(t, audit.LostCommit, found[0].Kind)
			require.Equal(t, record.Hash(b("n")), found[0].Key)
		})
	}
}

// A scan checks the safe point only at a page with pairs, or at its last. If that fails, its empty pages prove nothing.
func TestAuditIgnoresEmptyPagesOfAScanThatIsTooOld(t *testing.T) {
	var log bytes.Buffer
	run(t, sim.Config{Splits: [][]byte{b("m")}, GCLife: time.Second}, func(w *simtest.World, _ *tikvx.Client) {
		db := w.Client("recorded", tikvx.WithRecord(&log, 1))
		old := overwrite(w, db, "old")
		overwrite(w, db, "new")
		time.Sleep(3 * time.Second)
		w.Do((*sim.World).Compact)
		require.ErrorIs(w, firstError(old.Scan(w.Context())), tikvx.ErrTooOld)
		w.NoErr(db.Close(w.Context()))
	})
	require.Empty(t, auditOf(t, &log).Anomalies)
}
