// Package elected has workers of which one leads, and whose writes are fenced. Written against b7ad5137.
package elected

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/lease"
)

var leader, journal = []byte("leader/compactor"), []byte("journal")

func try(t *testing.T, test simtest.Test) {
	t.Helper()
	for _, f := range simtest.Try(t, sim.Config{TiKV85: true}, 1, test).Failures {
		t.Errorf("%s\n%s", f, f.Trace)
	}
}

func sign(name string) func(context.Context, *tikvx.Txn) error {
	return func(ctx context.Context, tx *tikvx.Txn) error {
		old, err := tx.Get(ctx, journal)
		if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
			return err
		}
		return tx.Put(journal, append(old, name+";"...))
	}
}

func TestLeadersTakeTurns(t *testing.T) {
	try(t, func(w *simtest.World, db *tikvx.Client) {
		w.RequireSerializable()
		var tokens []tikvx.Timestamp
		for i, name := range []string{"ada", "bob"} {
			own := w.Client(name)
			w.Go(name, func(ctx context.Context) error {
				time.Sleep(time.Duration(i) * time.Second)
				return lease.Lead(ctx, own, leader, func(ctx context.Context, l *lease.Lease) error {
					tokens = append(tokens, l.Token())
					first := l.Update(ctx, sign(name))
					time.Sleep(20 * time.Second) // only renewals keep the lease that long
					return errors.Join(first, l.Update(ctx, sign(name)))
				}, lease.TTL(12*time.Second))
			})
		}
		w.Wait()
		text, err := db.Get(w.Context(), journal)
		if string(text) != "ada;ada;bob;bob;" || len(tokens) != 2 || tokens[0] >= tokens[1] {
			w.Errorf("journal %s, tokens %d: %v", text, tokens, err)
		}
		if _, err := db.Get(w.Context(), leader); !errors.Is(err, tikvx.ErrNotFound) {
			w.Errorf("the record after the release: %v", err)
		}
	})
}

func TestAPausedLeaderIsFenced(t *testing.T) {
	try(t, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		ada := w.Client("ada", app.FastCommits()) // as with tikvx.Open, one request can commit
		old, err := lease.Acquire(ctx, ada, leader, lease.TTL(6*time.Second))
		w.NoErr(err)
		w.Script("pause for=20s client=ada verb=Prewrite key=journal")
		var late error
		w.Go("ada", func(ctx context.Context) error {
			late = old.Update(ctx, sign("ada"))
			return nil
		})
		successor, err := lease.Acquire(ctx, db, leader)
		w.NoErr(err)
		if cause := context.Cause(old.Context()); !errors.Is(cause, lease.ErrLost) {
			w.Errorf("the old context has ended with %v", cause)
		}
		time.Sleep(time.Minute) // the held request arrives
		w.NoErr(successor.Update(ctx, sign("bob")))
		w.Wait()
		if text, err := db.Get(ctx, journal); string(text) != "bob;" || !errors.Is(late, lease.ErrLost) {
			w.Errorf("journal %s (%v) after %v", text, err, late)
		}
		w.NoErr(errors.Join(old.Release(ctx), successor.Release(ctx)))
		if err := successor.Update(ctx, sign("bob")); !errors.Is(err, lease.ErrReleased) {
			w.Errorf("a write after the release: %v", err)
		}
	})
}

// A program in another language reads the record as the guide describes it.
func TestMembersAndTheirRecords(t *testing.T) {
	try(t, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		l, err := lease.TryAcquire(ctx, db, []byte("members/ada"), lease.Value([]byte("room 1")))
		w.NoErr(err)
		if _, err := lease.TryAcquire(ctx, db, []byte("members/ada")); !errors.Is(err, lease.ErrHeld) {
			w.Errorf("a second holder: %v", err)
		}
		snap, err := db.Snapshot(ctx)
		w.NoErr(err)
		var listed []string
		for h, err := range lease.List(ctx, snap, []byte("members/")) {
			w.NoErr(err)
			record, err := snap.Get(ctx, h.Key)
			w.NoErr(err)
			want := binary.BigEndian.AppendUint64([]byte("lease\x01"), uint64(l.Token()))
			want = append(binary.BigEndian.AppendUint64(want, uint64(h.Expires)), h.Value...)
			if string(record) != string(want) {
				w.Errorf("the record is %x, want %x", record, want)
			}
			listed = append(listed, fmt.Sprintf("%s %s %v", h.Key, h.Value, h.Expires.Time().Sub(h.Token.Time())))
		}
		if got := strings.Join(listed, ", "); got != "members/ada room 1 45s" {
			w.Errorf("the members are: %s", got)
		}
		w.NoErr(l.Release(ctx))
	})
}

// Two doctors may each leave if the other stays. The test has no assertion.
func TestAForgottenOptionIsFound(t *testing.T) {
	for want, option := range []tikvx.TxnOption{tikvx.Serializable(), nil} {
		result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
			w.RequireSerializable()
			for _, pair := range [][2]string{{"away/ada", "away/bob"}, {"away/bob", "away/ada"}} {
				w.Go(pair[0], func(ctx context.Context) error {
					return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
						if away, err := tx.Exists(ctx, []byte(pair[1])); away || err != nil {
							return err
						}
						time.Sleep(time.Second)
						return tx.Put([]byte(pair[0]), []byte("yes"))
					}, option)
				})
			}
		})
		if len(result.Failures) != want || want == 1 && result.Failures[0].Kind != "check" {
			t.Errorf("want %d failed checks: %v", want, result.Failures)
		}
	}
}
