package embed_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/audit"
	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/ports"
)

// TestAuditFindsWrongStores plants mistakes of stores, which the records of two clients must show.
func TestAuditFindsWrongStores(t *testing.T) {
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
		report := spoiled(t, func(ctx context.Context, db *app.Client, w *sim.World) {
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

// spoiled lets one client write, and then both read, and audits their records.
func spoiled(t *testing.T, write func(context.Context, *app.Client, *sim.World)) audit.Report {
	t.Helper()
	var records [2]bytes.Buffer
	alone(t, sim.Config{Chooser: sim.Boring{}}, func(ctx context.Context, _ *app.Client, _ *sim.Task, w *sim.World) {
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

// TestRecordsKeepKeyspacesApart: two keyspaces have the same key, and their records are audited together.
func TestRecordsKeepKeyspacesApart(t *testing.T) {
	var records [2]bytes.Buffer
	names := []string{"app", "other"}
	cfg := sim.Config{Chooser: sim.Boring{}, Keyspaces: spaces()}
	alone(t, cfg, func(ctx context.Context, _ *app.Client, _ *sim.Task, w *sim.World) {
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

// TestEveryReadIsRecorded goes through the calls that read and write.
func TestEveryReadIsRecorded(t *testing.T) {
	var b bytes.Buffer
	a, c := []byte("a"), []byte("c")
	alone(t, sim.Config{Chooser: sim.Boring{}}, func(ctx context.Context, _ *app.Client, _ *sim.Task, w *sim.World) {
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
		records("wwwwwwc", func() error { return db.Update(ctx, flushes, app.Pipelined()) })
		records("wwwwwwa", func() error {
			tx, err := db.Begin(ctx, app.Pipelined())
			return errors.Join(err, flushes(ctx, tx), tx.Rollback(ctx))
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

// flushes writes a key of a pipelined transaction six times, in as many requests.
func flushes(ctx context.Context, tx *app.Txn) error {
	for i := range 6 {
		if err := errors.Join(tx.Put([]byte("a"), fmt.Append(nil, i)), tx.Flush(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// TestAuditKnowsDeletedRanges: what is missing after a range was deleted without a transaction is no anomaly.
func TestAuditKnowsDeletedRanges(t *testing.T) {
	report := spoiled(t, func(ctx context.Context, db *app.Client, _ *sim.World) {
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
