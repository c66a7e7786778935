package stored

// The files of release b73a0d27, in the folder of that name: a dump of four feeds with their effects, and their GC
// barriers. One feed is current, one has stopped among the existing pairs, one within a transaction, and one is
// retired.

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/feed"
	"github.com/tikvx/tikvx/ports"
)

func fileB73a0d27(name string) string { return file(filepath.Join("b73a0d27", name)) }

var parcels = tikvx.PrefixRange([]byte("parcel/"))

// The slash and the space are escaped in a barrier's name.
func feedKey(name string) []byte { return []byte("track/feed " + name) }
func seenKey(name string) []byte { return []byte("track/seen " + name) }

// label gives four parcels a value, in a transaction that starts at one second after newYear and commits at the next. A
// record names such timestamps, so every release must find the same history.
func (s source) label(second int, value string) {
	s.at(second + 2)
	defer s.Intercept(ports.VerbCommit, func(x *sim.Exchange) {
		x.Request.(*ports.CommitRequest).CommitTS = afterNewYear(second + 1)
	})()
	tx, err := s.db.Begin(s.Context(), tikvx.StartAt(afterNewYear(second)), tikvx.TwoPhaseOnly())
	s.NoErr(err)
	for _, name := range "abcd" {
		s.NoErr(tx.Put([]byte("parcel/"+string(name)), []byte(value)))
	}
	_, err = tx.Commit(s.Context())
	s.NoErr(err)
}

// track runs a feed for three seconds. It appends each change to a text.
func (s source) track(name string, r tikvx.KeyRange, opts feed.Options) error {
	ctx, cancel := context.WithCancel(s.Context())
	defer cancel()
	defer time.AfterFunc(3*time.Second, cancel).Stop()
	err := feed.Run(ctx, s.db, feedKey(name), r, func(ctx context.Context, tx *tikvx.Txn, changes []tikvx.Change) error {
		seen, err := tx.Get(ctx, seenKey(name))
		if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
			return err
		}
		for _, c := range changes {
			seen = fmt.Appendf(slices.Clip(seen), "%s%s ", c.Key[len("parcel/"):], c.Value)
		}
		return tx.Put(seenKey(name), seen)
	}, opts)
	if errors.Is(err, tikvx.ErrCancelled) {
		return nil
	}
	return err
}

func (s source) loadFeeds() {
	text, err := os.ReadFile(fileB73a0d27("feeds.jsonl"))
	s.NoErr(err)
	_, err = dump.Load(s.Context(), s.db, bytes.NewReader(text), dump.LoadOptions{})
	s.NoErr(err)
}

func (s source) feedBarriers() (names []string) {
	for _, b := range s.barriers() {
		if b.Name[:5] == "feed-" {
			names = append(names, b.Name)
		}
	}
	slices.Sort(names)
	return names
}

// A later release continues each feed at its position, whatever Existing and After say, and takes over its barrier.
func TestStoredFeeds(t *testing.T) {
	var left []tikvx.Barrier
	text, err := os.ReadFile(fileB73a0d27("feeds-barriers.json"))
	ok(t, errors.Join(err, json.Unmarshal(text, &left)))
	withSource(t, sim.Config{}, func(s source) {
		ctx := s.Context()
		s.label(1, "1")
		s.label(20, "2")
		s.at(40, "parcel/a", "3", "parcel/d", gone)
		s.loadFeeds()
		for _, b := range left {
			s.NoErr(s.db.Admin().SetBarrier(ctx, b))
		}
		names := s.feedBarriers()
		equal(t, "the stored barriers", len(names), 3)

		position := func(name string) (tikvx.Timestamp, error) { return feed.Position(ctx, s.now(), feedKey(name)) }
		for name, within := range map[string][2]tikvx.Timestamp{
			"existing": {0, 0}, "divided": {afterNewYear(21) - 1, afterNewYear(21) - 1},
			"current": {afterNewYear(21), afterNewYear(40)},
		} {
			at, err := position(name)
			equal(t, "the position of "+name, err == nil && within[0] <= at && at <= within[1], true)
		}
		_, err := position("retired")
		equal(t, "a retired feed has no position", errors.Is(err, tikvx.ErrNotFound), true)
		err = s.track("current", tikvx.PrefixRange([]byte("parcel/a")), feed.Options{})
		equal(t, "another range is refused", errors.Is(err, feed.ErrOtherSource), true)

		for _, f := range [][3]string{
			{"existing", "a1 b1 ", "c1 d1 a2 b2 c2 d2 a3 d "},
			{"divided", "a2 b2 ", "c2 d2 a3 d "},
			{"current", "a1 b1 c1 d1 a2 b2 c2 d2 ", "a3 d "},
		} {
			equal(t, "what "+f[0]+" had seen", get(ctx, s.db, string(seenKey(f[0]))), f[1])
			s.NoErr(s.track(f[0], parcels, feed.Options{After: afterNewYear(30)}))
			equal(t, "what "+f[0]+" has seen", get(ctx, s.db, string(seenKey(f[0]))), f[1]+f[2])
		}
		equal(t, "the barriers", fmt.Sprint(s.feedBarriers()), fmt.Sprint(names))

		s.NoErr(s.track("retired", parcels, feed.Options{Existing: true}))
		equal(t, "a retired feed begins anew", get(ctx, s.db, string(seenKey("retired"))), "a1 b1 c1 d1 a3 b2 c2 ")
		for _, name := range []string{"existing", "divided", "current", "retired"} {
			s.NoErr(feed.Retire(ctx, s.db, feedKey(name)))
		}
		equal(t, "the barriers that are left", fmt.Sprint(s.feedBarriers()), "[]")
	})
}

// After a restore to another cluster, the stored feeds are refused, and can be retired.
func TestStoredFeedsInAnotherCluster(t *testing.T) {
	try(t, sim.Config{Epoch: afterNewYear(60).Physical()}, func(w *simtest.World, db *tikvx.Client) {
		s := source{w, db}
		s.loadFeeds()
		for _, name := range []string{"existing", "divided", "current"} {
			equal(t, name+" is refused", errors.Is(s.track(name, parcels, feed.Options{}), feed.ErrOtherSource), true)
			s.NoErr(feed.Retire(s.Context(), db, feedKey(name)))
		}
		err := feed.Retire(s.Context(), db, seenKey("current"))
		equal(t, "other data is no feed", errors.Is(err, feed.ErrFormat), true)
	})
}
