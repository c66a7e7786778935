package stored

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/feed"
)

// The file has records of format 1 for the range "a/" of a default simulated cluster: one within the existing pairs,
// one within a transaction, and one between two timestamps. The test's own timestamps replace those in angle brackets.
func TestFeedRecords(t *testing.T) {
	text, err := os.ReadFile(file("feed-1.jsonl"))
	ok(t, err)
	records := strings.Split(strings.TrimSpace(string(text)), "\n")
	for i, want := range []string{"a/2 a/3 a/1 a/2 a/3 ", "a/3 ", ""} {
		result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
			ctx, key := w.Context(), []byte("feed")
			write := func(value string, keys ...string) (start tikvx.Timestamp, commit tikvx.Commit) {
				w.NoErr(db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) (err error) {
					start = tx.StartTS()
					for _, k := range keys {
						err = errors.Join(err, tx.Put([]byte(k), []byte(value)))
					}
					return err
				}, tikvx.ReportCommit(&commit)))
				return start, commit
			}
			_, first := write("old", "a/1", "a/2", "a/3")
			start, second := write("new", "a/1", "a/2", "a/3")
			write(strings.NewReplacer(
				"<first>", fmt.Sprint(uint64(first.TS)), "<start>", fmt.Sprint(uint64(start)),
				"<second-1>", fmt.Sprint(uint64(second.TS-1)), "<second>", fmt.Sprint(uint64(second.TS)),
			).Replace(records[i]), string(key))

			got := ""
			limited, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			apply := func(_ context.Context, _ *tikvx.Txn, changes []tikvx.Change) error {
				for _, c := range changes {
					got += string(c.Key) + " "
				}
				return nil
			}
			err := feed.Run(limited, db, key, tikvx.PrefixRange([]byte("a/")), apply, feed.Options{})
			if !errors.Is(err, context.DeadlineExceeded) || got != want {
				w.Errorf("record %d: the feed applies %q, want %q, and ends with %v", i, got, want, err)
			}
		})
		equal(t, "failures", fmt.Sprint(result.Failures), "[]")
	}
}
