package scenarios_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/audit"
	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/ports"
)

// The test injects store bugs. An audit of two clients' records must find each of them.
func TestAuditFindsInjectedStoreBugs(t *testing.T) {
	t.Parallel()
	var old ports.Timestamp
	for _, c := range []struct {
		name  string
		want  audit.Kind
		spoil func(*sim.Exchange)
	}{
		{"nothing", "", func(*sim.Exchange) {}},
		{"an old version", audit.OldVersion, func(x *sim.Exchange) {
			if r, ok := x.Request.(*ports.GetRequest); ok {
				*r = ports.GetRequest{Key: r.Key, TS: old}
			}
		}},
		{"a lost commit", audit.OldVersion, func(x *sim.Exchange) {
			switch x.Request.(type) {
			case *ports.PrewriteRequest:
				x.Answer(&ports.PrewriteReply{})
			case *ports.CommitRequest:
				x.Answer(&ports.CommitReply{})
			}
		}},
		{"aborted data", audit.AbortedRead, func(x *sim.Exchange) {
			if _, ok := x.Request.(*ports.GetRequest); ok {
				x.Answer(&ports.GetReply{Value: []byte("aborted")})
			}
		}},
	} {
		report := auditWriteAndReads(t, func(ctx context.Context, db *app.Client, w *sim.World) {
			require.NoError(t, put(ctx, db, "k", "1"))
			var err error
			old, err = db.Timestamp(ctx)
			require.NoError(t, err)
			require.NoError(t, put(ctx, db, "k", "2"))
			tx, err := db.Begin(ctx)
			require.NoError(t, err)
			require.NoError(t, tx.Put([]byte("k"), []byte("aborted")))
			require.NoError(t, put(ctx, db, "k", "3"))
			_, err = tx.Commit(ctx)
			require.ErrorIs(t, err, app.ErrConflict)
			intercept(w, "writer", ports.VerbNone, c.spoil)
			require.NoError(t, put(ctx, db, "k", "4"))
		})
		require.Positive(t, report.Calls)
		if c.want == "" {
			require.Empty(t, report.Found)
			continue
		}
		require.NotEmpty(t, report.Found, c.name)
		require.Equal(t, c.want, report.Found[0].Kind, "%s: %v", c.name, report.Found)
	}
}

// auditWriteAndReads calls write with one client, reads the key "k" with that client and a second one, and audits both
// records.
func auditWriteAndReads(t *testing.T, write func(context.Context, *app.Client, *sim.World)) audit.Report {
	t.Helper()
	var records [2]bytes.Buffer
	runTask(t, sim.Config{Chooser: sim.Boring{}}, func(ctx context.Context, _ *app.Client, _ *sim.Task, w *sim.World) {
		writer, _, err := embed.Tasks(w, "writer", 1, app.WithRecord(&records[0], 1))
		require.NoError(t, err)
		reader, _, err := embed.Tasks(w, "reader", 1, app.WithRecord(&records[1], 1))
		require.NoError(t, err)
		write(ctx, writer, w)
		for _, db := range []*app.Client{writer, reader} {
			require.NoError(t, db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
				_, err := s.Get(ctx, []byte("k"))
				return err
			}))
			require.NoError(t, db.Close(ctx))
		}
	})
	sources := []audit.Source{recordOf("writer", &records[0]), recordOf("reader", &records[1])}
	report, err := audit.Check(sources, record.All)
	require.NoError(t, err)
	require.Empty(t, report.Open)
	return report
}

func recordOf(name string, b *bytes.Buffer) audit.Source {
	return audit.Source{Name: name, Open: func() (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(b.Bytes())), nil
	}}
}

// Two keyspaces have the same key, and their records are audited together.
func TestRecordsKeepKeyspacesApart(t *testing.T) {
	t.Parallel()
	var records [2]bytes.Buffer
	names := []string{"app", "other"}
	cfg := sim.Config{Chooser: sim.Boring{}, Keyspaces: testKeyspaces()}
	runTask(t, cfg, func(ctx context.Context, _ *app.Client, _ *sim.Task, w *sim.World) {
		var clients []*app.Client
		for i, name := range names {
			db, _, err := embed.Tasks(w, name, 1, app.WithKeyspace(name), app.WithRecord(&records[i], 1))
			require.NoError(t, err)
			require.NoError(t, put(ctx, db, "k", name))
			clients = append(clients, db)
		}
		for _, db := range clients {
			require.NoError(t, db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
				_, err := s.Get(ctx, []byte("k"))
				return err
			}))
			require.NoError(t, db.Close(ctx))
		}
	})
	sources := []audit.Source{recordOf(names[0], &records[0]), recordOf(names[1], &records[1])}
	report, err := audit.Check(sources, record.All)
	require.NoError(t, err)
	require.Positive(t, report.Calls)
	require.Empty(t, report.Found)
	require.Contains(t, records[0].String(), fmt.Sprintf("%016x", record.Hash([]byte("x\x00\x00\x07k"))))
}

// The test makes each kind of read and write, and checks the lines that it adds to the record.
func TestEveryReadIsRecorded(t *testing.T) {
	t.Parallel()
	var b bytes.Buffer
	a, c := []byte("a"), []byte("c")
	runTask(t, sim.Config{Chooser: sim.Boring{}}, func(ctx context.Context, _ *app.Client, _ *sim.Task, w *sim.World) {
		db, _, err := embed.Tasks(w, "recorded", 1, app.WithRecord(&b, 1))
		require.NoError(t, err)
		lines := 0
		records := func(kinds string, call func() error) {
			t.Helper()
			require.NoError(t, call())
			var got []byte
			all := bytes.Split(bytes.TrimSpace(b.Bytes()), []byte("\n"))
			for _, line := range all[lines:] {
				got = append(got, line[0])
			}
			lines = len(all)
			require.Equal(t, kinds, string(got))
		}
		records("owc", func() error { return put(ctx, db, "a", "1") })
		s, err := db.Snapshot(ctx, app.CacheReads())
		require.NoError(t, err)
		records("r", func() error { _, err := s.Get(ctx, a); return err })
		records("", func() error { _, err := s.Get(ctx, a); return err })
		records("r", func() error { _, err := s.BatchGet(ctx, [][]byte{a, c}); return err })
		records("r", func() error {
			for _, err := range s.Scan(ctx) {
				return err
			}
			return errors.New("nothing is there")
		})
		records("", func() error { _, err := s.With(app.ReadCommitted()).BatchGet(ctx, [][]byte{a, c}); return err })
		records("gwc", func() error {
			return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				if _, err := tx.GetForUpdate(ctx, a); err != nil {
					return err
				}
				return tx.Put(a, []byte("2"))
			}, app.Pessimistic())
		})
		records("rwc", func() error {
			return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				if _, err := tx.Lock(ctx, [][]byte{a}, app.ReturnValues()); err != nil {
					return err
				}
				return tx.Delete(c)
			})
		})
		records("wwwwwwc", func() error { return db.Update(ctx, putAndFlushSixTimes, app.Pipelined()) })
		records("wwwwwwa", func() error {
			tx, err := db.Begin(ctx, app.Pipelined())
			return errors.Join(err, putAndFlushSixTimes(ctx, tx), tx.Rollback(ctx))
		})
		records("r", func() error {
			return db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
				value, err := s.Get(ctx, a)
				require.Equal(t, "5", string(value))
				return err
			})
		})
		records("e", func() error { return db.Close(ctx) })
	})
	require.Contains(t, b.String(), "\ne 0000000000000001\n")
	report, err := audit.Check([]audit.Source{recordOf("record", &b)}, record.All)
	require.NoError(t, err)
	require.Zero(t, report.Anomalies, report.Found)
	require.Equal(t, uint64(1), report.Skipped)
}

// putAndFlushSixTimes writes one key of a pipelined transaction six times, with a flush after each write.
func putAndFlushSixTimes(ctx context.Context, tx *app.Txn) error {
	for i := range 6 {
		if err := errors.Join(tx.Put([]byte("a"), fmt.Append(nil, i)), tx.Flush(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// A key that is missing after a non-transactional range deletion is not an anomaly.
func TestAuditAcceptsDeletedRanges(t *testing.T) {
	t.Parallel()
	report := auditWriteAndReads(t, func(ctx context.Context, db *app.Client, _ *sim.World) {
		require.NoError(t, errors.Join(put(ctx, db, "j", "1"), put(ctx, db, "k", "1")))
		_, err := db.Admin().DeleteRange(ctx, app.KeyRange{Start: []byte("j"), End: []byte("k")})
		require.NoError(t, err)
		s, err := db.Snapshot(ctx)
		require.NoError(t, err)
		_, err = s.Get(ctx, []byte("j"))
		require.ErrorIs(t, err, app.ErrNotFound)
	})
	require.Empty(t, report.Found)
	require.Equal(t, 1, report.Undecided)
}

// A call locks "a", and then "z" at a newer for_update_ts. An audit takes each value for a read at its recorded
// timestamp, and only the lock's own timestamp is right for that if a store loses the lock.
func TestRecordHasTheTimestampOfEachLock(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	var start ports.Timestamp
	var stored, recorded []ports.Timestamp
	run(t, sim.Config{Splits: keyList("m")}, func(w *simtest.World, other *tikvx.Client) {
		db := w.Client("recorded", tikvx.WithRecord(&log, 1))
		tx := beginLocking(w, db)
		start = tx.StartTS()
		commitPairs(w, other, "z", "1")
		w.NoErr(errorOf(tx.BatchGetForUpdate(w.Context(), keyList("a", "z"))))
		w.Do(func(s *sim.World) { stored = append(stored, s.Lock(b("a")).ForUpdateTS, s.Lock(b("z")).ForUpdateTS) })
		w.NoErr(errorOf(tx.Commit(w.Context())))
		w.NoErr(db.Close(w.Context()))
	})
	for text := range bytes.SplitSeq(log.Bytes(), b("\n")) {
		var line record.Line
		if line.Parse(text) && line.Kind == record.Locked && line.TS(0) == start {
			recorded = append(recorded, line.TS(1))
		}
	}
	require.Less(t, stored[0], stored[1])
	require.Equal(t, stored, recorded)
}

// auditAfterLoss commits five keys, calls read, and audits the record. If lose is true, it deletes the key "n" before
// the read, and does not record the deletion.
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
	t.Parallel()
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

// A scan checks the safe point only on a page with pairs and on its last page. If the check fails, the scan's empty
// pages prove nothing, so the audit must ignore them.
func TestAuditIgnoresEmptyPagesOfAScanThatIsTooOld(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	run(t, sim.Config{Splits: [][]byte{b("m")}, GCLife: time.Second}, func(w *simtest.World, _ *tikvx.Client) {
		db := w.Client("recorded", tikvx.WithRecord(&log, 1))
		old := overwrite(w, db, "old")
		overwrite(w, db, "new")
		time.Sleep(3 * time.Second)
		w.Do((*sim.World).Compact)
		require.ErrorIs(w, loopError(old.Scan(w.Context())), tikvx.ErrTooOld)
		w.NoErr(db.Close(w.Context()))
	})
	require.Empty(t, auditOf(t, &log).Anomalies)
}
