package simtest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/ports"
)

func TestAlwaysSeesEachCommittedState(t *testing.T) {
	for _, opts := range [][]app.ClientOption{nil, {app.FastCommits()}} {
		var states []string
		r := Try(t, sim.Config{Splits: [][]byte{[]byte("c")}}, 0, func(w *World, _ *app.Client) {
			ctx, db := w.Context(), w.Client("ada", opts...)
			w.NoErr(write(ctx, db, "a"))
			w.Always("states", func(data map[string][]byte) error {
				states = append(states, strings.Join(slices.Sorted(maps.Keys(data)), ""))
				clear(data)
				return nil
			})
			move := func(from, to string) error {
				return db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
					return errors.Join(tx.Delete([]byte(from)), tx.Put([]byte(to), []byte("v")))
				})
			}
			w.NoErr(write(ctx, db, "b"))
			w.NoErr(move("a", "d"))
			time.Sleep(time.Second)
			_, err := db.Admin().DeleteRange(ctx, ports.KeyRange{Start: []byte("d"), End: []byte("e")})
			w.NoErr(err)
			w.Intercept(ports.VerbCommit, func(x *sim.Exchange) {
				if !x.Request.(*ports.CommitRequest).IsPrimary {
					x.Answer(&ports.CommitReply{}) // the secondary stays locked
				}
			})
			w.NoErr(move("b", "e"))
		})
		require.Empty(t, r.Failures)
		require.Equal(t, []string{"ab", "bd", "e"}, states)
	}
}

func TestAlwaysFailsOnABriefState(t *testing.T) {
	r := Try(t, sim.Config{}, 0, func(w *World, db *app.Client) {
		w.Always("pairs", func(data map[string][]byte) error {
			if len(data) == 1 {
				return errors.New("one is alone")
			}
			return nil
		})
		w.NoErr(errors.Join(write(w.Context(), db, "a"), write(w.Context(), db, "b")))
	})
	require.Regexp(t, `Always\("pairs"\) fails .* "a": one is alone`, r.Transcript.Failure.Text)
}

func TestAlwaysNamesTheTransactionAndItsTupleKey(t *testing.T) {
	test := func(w *World, db *app.Client) {
		w.NoErr(write(w.Context(), db, "earlier"))
		w.Always("never", func(map[string][]byte) error { return errors.New("wrong") })
		w.Go("ada", func(ctx context.Context) error {
			return write(ctx, db, string(tuple.Of1[int](tuple.New("room")).Key(7)))
		})
	}
	recorded := Try(t, sim.Config{}, 0, test)
	require.Contains(t, recorded.Failures[0].Text, `after ada's T2 has written ("room", 7): wrong`)
	plain := attempt(t, sim.Config{}, plan{}, test)
	require.Regexp(t, `after ada's transaction [\d.]+ has written \("room", 7\): wrong`, plain.Failures[0].Text)
}

func TestSometimesIsJudgedOverSeveralSeeds(t *testing.T) {
	judge := func(s settings) string {
		out := &fakeReporter{}
		newTestSession(t, out, sim.Config{}, s, "none", func(w *World, _ *app.Client) {
			w.Sometimes("third", w.Seed() == 2)
		}).run()
		return out.String()
	}
	require.Regexp(t, `^always_test.go:\d+: Sometimes\("third"\) was false in every run$`, judge(settings{seeds: 2}))
	require.Empty(t, judge(settings{seeds: 4}))
	require.Empty(t, judge(settings{seeds: 1, only: true}))

	Check(t, sim.Config{}, func(w *World, db *app.Client) {
		w.Sometimes("only one commit mode", w.mode.fast)
		writeInTask(w, db)
	})
}

func TestAlwaysThatChecksNothingFailsATestWithFaults(t *testing.T) {
	test := func(script string) Test {
		return func(w *World, db *app.Client) {
			w.Script(script)
			w.Always("raw", func(map[string][]byte) error { return errors.New("wrong") })
			w.Go("writer", func(ctx context.Context) error {
				_ = db.Raw().Put(ctx, []byte("k"), []byte("v"))
				return nil
			})
		}
	}
	const want = `Always("raw") has checked nothing`
	failed, _ := runToEnd(t, messages, settings{seeds: 2}, test(""))
	require.Contains(t, failed, want)
	failed, _ = runToEnd(t, sim.Config{}, settings{seeds: 2}, test("busy verb=RawPut"))
	require.Contains(t, failed, want)
	failed, _ = runToEnd(t, sim.Config{}, settings{seeds: 2}, test(""))
	require.Empty(t, failed)
}
