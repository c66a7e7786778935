package feed_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/feed"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/app/internal/feedrecord"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

const effectsKey = "feed/count\xfftikvx_effects\x00"

func rangesOf(e feedrecord.Effects) []app.KeyRange {
	f := feedrecord.Feed{Key: "feed", Start: "order/", End: "order0", Effects: e}
	return f.EffectRanges()
}

func TestEffectsAreBoundedAndCoverEveryKey(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		short := rapid.SliceOfN(rapid.SampledFrom([]byte{0, 1, 'a', 'b', 0xfe, 0xff}), 1, 6)
		var effects feedrecord.Effects
		var keys [][]byte
		for range rapid.IntRange(0, 150).Draw(t, "keys") {
			k := bytes.Repeat(short.Draw(t, "key"), rapid.SampledFrom([]int{1, 1, 1, 50}).Draw(t, "repeats"))
			effects, _ = effects.With(k)
			keys = append(keys, k)
		}
		require.LessOrEqual(t, len(effects), feedrecord.MaxSpans)
		var record feedrecord.Record
		require.Equal(t, effects, record.DecodeEffects(record.EncodeEffects(effects)))
		coarse := rangesOf(effects.Coarsened(rapid.IntRange(1, feedrecord.MaxSpans).Draw(t, "limit")))
		for _, k := range keys {
			_, hasGrown := effects.With(k)
			require.True(t, !hasGrown && key.AnyContains(coarse, k), "%q", k)
		}
	})
}

// Each feed writes a total and one further key in each of 5,000 steps. The keys between them stay outside its effects.
func TestEffectsStayFine(t *testing.T) {
	hash := func(i int) [32]byte { return sha256.Sum256(fmt.Append(nil, i)) }
	for name, keyOf := range map[string]func(int) string{
		"counter":     func(i int) string { return fmt.Sprintf("app/log/%08d", i) },
		"time":        func(i int) string { return fmt.Sprint("app/log/", 1790000000000+int64(i)*1337) },
		"random":      func(i int) string { return fmt.Sprintf("app/index/%s", hash(i)) },
		"hexadecimal": func(i int) string { return fmt.Sprintf("app/index/%x", hash(i)) },
		"ten indexes": func(i int) string { return fmt.Sprintf("app/%c-index/%x", 'a'+i%10*2, hash(i)) },
	} {
		var effects feedrecord.Effects
		changes := 0
		for i := range 5000 {
			var hasGrown bool
			effects, _ = effects.With([]byte("app/total"))
			if effects, hasGrown = effects.With([]byte(keyOf(i))); hasGrown {
				changes++
			}
		}
		t.Logf("%s: %d steps change the list, which ends with %d spans", name, changes, len(effects))
		if !strings.Contains(keyOf(0), "log") { // ascending keys always reach a new prefix
			require.Less(t, changes, 1000, name)
		}
		for _, between := range []string{"app/people/", "app/b-index/", "app/totals/"} {
			require.Empty(t, key.Within(app.PrefixRange([]byte(between)), rangesOf(effects)...), name)
		}
	}
}

func TestStepWithKnownEffectsLeavesTheirListAlone(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		s.create()
		s.writeEach(20)
		reads, writes := 0, 0
		s.Intercept(ports.VerbGet, func(x *sim.Exchange) {
			reads += strings.Count(string(x.Request.(*ports.GetRequest).Key), effectsKey)
		})
		s.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
			for _, m := range x.Request.(*ports.PrewriteRequest).Mutations {
				writes += strings.Count(string(m.Key), effectsKey)
			}
		})
		s.opts.MaxStep = 1
		s.requireApplies(20, 5*time.Second)
		require.Equal(s, [2]int{1, 1}, [2]int{reads, writes})
		s.writeEach(20)
		s.requireApplies(40, 5*time.Second)
		require.Equal(s, [2]int{2, 1}, [2]int{reads, writes}, "a new run reads the list once")
	})
}

func (s *service) keys() (keys []string) {
	for kv, err := range s.snapshot().Scan(s.Context()) {
		s.NoErr(err)
		keys = append(keys, string(kv.Key))
	}
	return keys
}

// An earlier release retires a feed by deleting its record, and knows nothing of the list.
func TestListOfARetiredFeedIsIgnoredAndRemoved(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		s.create()
		s.write(0, 1)
		s.requireApplies(1, 5*time.Second)
		require.Regexp(s, `^\{"tikvx_feed_effects":1,"created":"\d+","effects_hex":\["636f756e74"\]\}$`,
			string(must(s.db.Get(s.Context(), []byte(effectsKey)))))
		s.NoErr(errorOf(s.db.DeleteRange(s.Context(), app.SingleKey(feedKey))))
		s.create()
		_, err := dump.Load(s.Context(), s.db, strings.NewReader("key,value\ncount,7\n"), dump.LoadOptions{Overwrite: true})
		require.NoError(s, err, "the new feed has no effects yet")

		s.NoErr(errorOf(s.db.DeleteRange(s.Context(), app.SingleKey(feedKey))))
		s.NoErr(feed.Retire(s.Context(), s.db, feedKey))
		require.Equal(s, []string{"count", "order/00000"}, s.keys())
	})
}

func TestListOfEffectsLiesOutsideTheRangeAndWithinLimits(t *testing.T) {
	for name, c := range map[string]struct {
		key, end string
		limits   app.Limits
		lists    int
	}{
		"the range follows the key":   {key: "order", end: "p", lists: 1},
		"the range has both places":   {key: "order", end: "q"},
		"the list's key is too long":  {key: "feed", end: "p", limits: app.Limits{Key: 16}},
		"the whole list is too large": {key: "feed", end: "p", limits: app.Limits{Entry: 256}, lists: 1},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, sim.Config{}, func(s *service) {
				r := app.KeyRange{Start: orders.Start, End: []byte(c.end)}
				if c.end == "q" {
					r.Start = key.Next([]byte(c.key))
				}
				s.write(0, 50)
				ctx, cancel := context.WithTimeout(s.Context(), 5*time.Second)
				defer cancel()
				err := feed.Run(ctx, s.db, []byte(c.key), r, func(_ context.Context, tx *app.Txn, changes []app.Change) error {
					for _, c := range changes {
						s.NoErr(tx.Put(append([]byte("a/"), c.Key...), c.Value))
					}
					return nil
				}, feed.Options{Existing: true})
				require.ErrorIs(s, err, context.DeadlineExceeded)
				require.Len(s, s.keys(), 50+50+1+c.lists)
				s.NoErr(feed.Retire(s.Context(), s.db, []byte(c.key)))
				require.Len(s, s.keys(), 50+50)
			}, app.WithLimits(c.limits))
		})
	}
}

// Earlier releases reject a first line of more than 2 MiB, which is 1 MiB of text if the file is converted to UTF-16.
func TestFirstLineStaysShortWithManyFeeds(t *testing.T) {
	var effects feedrecord.Effects
	for i := range feedrecord.MaxSpans {
		effects, _ = effects.With(fmt.Appendf(nil, "%0100d", i))
	}
	for count, isComplete := range map[int]bool{30: true, 200: false} {
		feeds := make([]feedrecord.Feed, count)
		for i := range feeds {
			feeds[i] = feedrecord.Feed{Key: feedrecord.Key(fmt.Sprintf("%01000d", i)), Effects: effects}
		}
		line := dumpfile.WithFeeds(dumpfile.AppendHeader(nil, &dumpfile.Header{Version: 1}), feeds)
		require.Less(t, len(line), 260<<10)
		listed := must(must(dumpfile.ParseObject(line)).Feeds())
		require.Equal(t, isComplete, len(listed) == count)
		require.True(t, key.AnyContains(rangesOf(listed[0].Effects), fmt.Appendf(nil, "%0100d", 7)))
	}
}
