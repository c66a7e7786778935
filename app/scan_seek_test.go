package app

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// seekModel is an iterator over a map. data may change between its calls.
type seekModel struct {
	data map[string]string
	scanSettings
	// ahead holds the keys that the next pair can have, and count is the number of pairs returned.
	ahead KeyRange
	count int
	// read lists the ranges on which the results have depended.
	read []KeyRange
}

func newSeekModel(data map[string]string, opts []ScanOption) *seekModel {
	m := &seekModel{data: data}
	for _, o := range opts {
		o.applyScan(&m.scanSettings)
	}
	return m
}

// next returns the next pair as "key=value", or "" if there is none.
func (m *seekModel) next() string {
	keys := slices.Sorted(maps.Keys(m.data))
	if m.reverse {
		slices.Reverse(keys)
	}
	at := slices.IndexFunc(keys, func(k string) bool {
		return m.keyRange.Contains([]byte(k)) && m.ahead.Contains([]byte(k))
	})
	rest := key.Intersection(m.keyRange, m.ahead)
	switch {
	case m.hasLimit && m.count == m.limit:
		return ""
	case at < 0:
		m.read = append(m.read, rest)
		m.ahead = KeyRange{Start: b("end"), End: b("end")}
		return ""
	}
	k := keys[at]
	m.count++
	if m.reverse {
		rest.Start, m.ahead = []byte(k), KeyRange{End: []byte(k)}
	} else {
		rest.End, m.ahead = []byte(k+"\x00"), KeyRange{Start: []byte(k + "\x00")}
	}
	m.read = append(m.read, rest)
	if m.keysOnly {
		return k + "="
	}
	return k + "=" + m.data[k]
}

func (m *seekModel) seek(target string) string {
	m.ahead = KeyRange{Start: []byte(target)}
	if m.reverse && target != "" {
		m.ahead = KeyRange{End: []byte(target + "\x00")}
	}
	return m.next()
}

func (m *seekModel) hasRead(k string) bool {
	return slices.ContainsFunc(m.read, func(r KeyRange) bool { return r.Contains([]byte(k)) })
}

// takePair returns the iterator's pair as "key=value", or "" if there is none, and then overwrites it, as a caller may.
func takePair(it *Iterator, found bool) string {
	if !found {
		return string(it.Key()) + string(it.Value())
	}
	text := fmt.Sprintf("%s=%s", it.Key(), it.Value())
	clear(it.Key())
	clear(it.Value())
	return text
}

// seekCase is a drawn test. Its keys are those of seekKey.
type seekCase struct {
	kind                  string
	stored, splits, later []string
	// own maps the keys that the transaction writes to whether it deletes them.
	own   map[string]bool
	opts  []ScanOption
	steps []seekStep
}

// seekStep is a call of Next, of Seek, or in a pessimistic transaction of GetForUpdate or Advance.
type seekStep struct{ call, key string }

func seekKey() *rapid.Generator[string] {
	return rapid.Custom(func(rt *rapid.T) string {
		suffix := rapid.SampledFrom([]string{"", "", "", "\x00"}).Draw(rt, "suffix")
		return string(rapid.SampledFrom([]rune("mhscejpuabdfgiklnoqrt")).Draw(rt, "letter")) + suffix
	})
}

func drawSeekCase(rt *rapid.T) *seekCase {
	keys := func(label string, least, most int) []string {
		return rapid.SliceOfNDistinct(seekKey(), least, most, rapid.ID).Draw(rt, label)
	}
	c := &seekCase{
		kind:   rapid.SampledFrom([]string{"pessimistic", "serializable", "optimistic", "snapshot", "raw"}).Draw(rt, "kind"),
		stored: keys("stored", 8, 20), splits: keys("splits", 0, 3), later: keys("later", 2, 6),
		own: rapid.MapOfN(seekKey(), rapid.Bool(), 0, 6).Draw(rt, "own"),
	}
	for _, o := range []ScanOption{
		From([]byte(seekKey().Draw(rt, "from"))), Before([]byte(seekKey().Draw(rt, "before"))), KeysOnly(),
		Limit(rapid.IntRange(1, 20).Draw(rt, "limit")), PageSize(rapid.IntRange(1, 20).Draw(rt, "page")),
	} {
		if rapid.IntRange(0, 3).Draw(rt, "has option") == 3 {
			c.opts = append(c.opts, o)
		}
	}
	if rapid.Bool().Draw(rt, "reverse") {
		c.opts = append(c.opts, Reverse())
	}
	calls := rapid.SampledFrom([]string{"seek", "next", "seek", "lock", "next", "lock", "rewind", "advance"})
	c.steps = rapid.SliceOfN(rapid.Custom(func(rt *rapid.T) seekStep {
		return seekStep{calls.Draw(rt, "call"), seekKey().Draw(rt, "key")}
	}), 10, 40).Draw(rt, "steps")
	return c
}

// seekRun is the state of a running seekCase. tx is nil for a snapshot and for raw keys.
type seekRun struct {
	*seekCase
	tx *Txn
	it *Iterator
	// seen is the data that the iterator must show. newest also has the writes from after the transaction's start.
	seen, newest map[string]string
}

// open stores the case's data, and opens its iterator.
func (c *seekCase) open(t *testing.T, db *Client) *seekRun {
	r, ctx := &seekRun{seekCase: c, seen: map[string]string{}}, t.Context()
	for _, k := range c.stored {
		r.seen[k] = "stored"
		if c.kind == "raw" {
			require.NoError(t, db.Raw().Put(ctx, []byte(k), b("stored")))
		} else {
			put(t, db, k+"=stored")
		}
	}
	switch c.kind {
	case "raw":
		r.it = db.Raw().Iterator(ctx, c.opts...)
	case "snapshot":
		r.it = db.SnapshotAt(begin(t, db).StartTS()).Iterator(ctx, c.opts...)
	default:
		r.begin(t, db)
		r.it = r.tx.Iterator(ctx, c.opts...)
	}
	return r
}

// begin starts the transaction and makes its writes. Other transactions then insert or delete the keys in r.later.
func (r *seekRun) begin(t *testing.T, db *Client) {
	var err error
	options := map[string]TxnOption{"pessimistic": Pessimistic(), "serializable": Serializable()}
	r.tx, err = db.Begin(t.Context(), options[r.kind])
	require.NoError(t, err)
	for k, isDeleted := range r.own {
		r.seen[k] = "own"
		require.NoError(t, r.tx.Put([]byte(k), b("own")))
		if isDeleted {
			delete(r.seen, k)
			require.NoError(t, r.tx.Delete([]byte(k)))
		}
	}
	r.newest = maps.Clone(r.seen)
	for _, k := range r.later {
		if _, isOwn := r.own[k]; isOwn {
			continue
		}
		require.NoError(t, db.Update(t.Context(), func(_ context.Context, tx *Txn) error {
			if r.seen[k] != "" {
				delete(r.newest, k)
				return tx.Delete([]byte(k))
			}
			r.newest[k] = "later"
			return tx.Put([]byte(k), b("later"))
		}))
	}
}

// refresh makes a pessimistic transaction see newer data: that of one key, or all.
func (r *seekRun) refresh(t *testing.T, step seekStep) {
	keys := r.later
	if step.call == "advance" {
		_, err := r.tx.Advance(t.Context())
		require.NoError(t, err)
	} else {
		keys = []string{r.later[int(step.key[0])%len(r.later)]}
		_, err := r.tx.BatchGetForUpdate(t.Context(), [][]byte{[]byte(keys[0])})
		require.NoError(t, err)
	}
	for _, k := range keys {
		delete(r.seen, k)
		if value, found := r.newest[k]; found {
			r.seen[k] = value
		}
	}
}

// play makes the steps, and returns the results of the iterator and those of the model.
func (r *seekRun) play(t *testing.T, m *seekModel) (got, want []string) {
	for _, step := range r.steps {
		switch step.call {
		case "next":
			got, want = append(got, takePair(r.it, r.it.Next())), append(want, m.next())
		case "rewind":
			got, want = append(got, takePair(r.it, r.it.Seek(nil))), append(want, m.seek(""))
		case "seek":
			target := []byte(step.key)
			got, want = append(got, takePair(r.it, r.it.Seek(target))), append(want, m.seek(step.key))
			clear(target)
		default:
			if r.kind == "pessimistic" {
				r.refresh(t, step)
			}
		}
	}
	require.NoError(t, r.it.Err())
	return got, want
}

// Each kind of iterator returns the model's pairs. A serializable commit fails if, and only if, another transaction has
// inserted or deleted a key on which those results depend.
func TestSeekMatchesModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		c := drawSeekCase(rt)
		var got, want []string
		withCluster(t, func(t *testing.T, cluster *cluster, db *Client) {
			r, kind := c.open(t, db), txnKeys
			if c.kind == "raw" {
				kind = rawKeys
			}
			cluster.wall.Do(func(w *sim.World) {
				for _, k := range c.splits {
					w.Split(db.codecs[kind].RegionKey(nil, []byte(k)))
				}
			})
			m := newSeekModel(r.seen, c.opts)
			got, want = r.play(t, m)
			if c.kind == "serializable" {
				require.NoError(t, r.tx.Put(b("z"), b("own")))
				_, err := r.tx.Commit(t.Context())
				isChanged := func(k string) bool { return r.seen[k] != r.newest[k] && m.hasRead(k) }
				got = append(got, fmt.Sprint("conflict: ", errors.Is(err, ErrConflict), ", committed: ", err == nil))
				conflicts := slices.ContainsFunc(c.later, isChanged)
				want = append(want, fmt.Sprint("conflict: ", conflicts, ", committed: ", !conflicts))
			}
		}, smallPages())
		require.Equal(rt, want, got)
	})
}

func TestSeekReadsOnlyWhatItsPageLacks(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putDigits(t, db)
		raw := newCluster(t)
		rawDB := raw.open(t)
		for i := range 10 {
			require.NoError(t, rawDB.Raw().Put(t.Context(), b("d%d", i), b("%d", i)))
		}
		tx := begin(t, db)
		require.NoError(t, tx.Put(b("d9"), b("9")))
		for _, open := range []func(context.Context, ...ScanOption) *Iterator{
			tx.Iterator, db.SnapshotAt(tx.StartTS()).Iterator, rawDB.Raw().Iterator,
		} {
			forward, reverse := open(t.Context(), PageSize(4)), open(t.Context(), PageSize(4), Reverse(), From(b("d")))
			for _, step := range []struct {
				it           *Iterator
				target, want string
				requests     int
			}{
				{forward, "d1", "d1=1", 1}, {forward, "d1x", "d2=2", 0}, {forward, "d4", "d4=4", 0},
				{forward, "d7", "d7=7", 1}, {forward, "d9", "d9=9", 0}, {forward, "e", "", 0}, {forward, "d0", "d0=0", 1},
				{reverse, "d8", "d8=8", 1}, {reverse, "d7x", "d7=7", 0}, {reverse, "d5", "d5=5", 0},
				{reverse, "d2", "d2=2", 1}, {reverse, "c", "", 0}, {reverse, "", "d9=9", 1},
			} {
				sent := c.count(ports.VerbScan) + raw.count(ports.VerbRawScan)
				require.Equal(t, step.want, takePair(step.it, step.it.Seek([]byte(step.target))), step.target)
				require.Equal(t, step.requests, c.count(ports.VerbScan)+raw.count(ports.VerbRawScan)-sent, step.target)
			}
		}
	})
}

// To place a locked key that its page lacks, the iterator has already taken the next pair from the page.
func TestSeekAfterALockedKeyMissesNoPair(t *testing.T) {
	withCluster(t, func(t *testing.T, _ *cluster, db *Client) {
		putDigits(t, db)
		tx, err := db.Begin(t.Context(), Pessimistic())
		require.NoError(t, err)
		it := tx.Iterator(t.Context())
		require.True(t, it.Next())
		put(t, db, "d0x=locked")
		_, err = tx.GetForUpdate(t.Context(), b("d0x"))
		require.NoError(t, err)
		require.Equal(t, "d0x=locked", takePair(it, it.Next()))
		require.Equal(t, "d1=1", takePair(it, it.Seek(b("d1"))))
		require.Equal(t, "d0x=locked", takePair(it, it.Seek(b("d0a"))))
	})
}

func TestSeekRestartsASample(t *testing.T) {
	withCluster(t, func(t *testing.T, _ *cluster, db *Client) {
		putDigits(t, db)
		it := db.SnapshotAt(begin(t, db).StartTS()).Iterator(t.Context(), Sample(3))
		require.Equal(t, "d0=0", takePair(it, it.Next()))
		require.Equal(t, "d2=2", takePair(it, it.Seek(b("d2"))))
		require.Equal(t, "d5=5", takePair(it, it.Next()))
	})
}

func TestSeekIgnoresLaterWrites(t *testing.T) {
	withCluster(t, func(t *testing.T, _ *cluster, db *Client) {
		putDigits(t, db)
		tx := begin(t, db)
		it := tx.Iterator(t.Context())
		require.NoError(t, tx.Put(b("d1x"), b("own")))
		require.NoError(t, tx.Delete(b("d2")))
		require.Equal(t, "d2=2", takePair(it, it.Seek(b("d1x"))))
	})
}

func TestSeekFailsAfterCloseOrAnError(t *testing.T) {
	withCluster(t, func(t *testing.T, _ *cluster, db *Client) {
		putDigits(t, db)
		require.False(t, new(Iterator).Seek(nil))

		tx := begin(t, db)
		closed, it := tx.Iterator(t.Context()), tx.Iterator(t.Context())
		require.NoError(t, closed.Close())
		require.False(t, closed.Seek(nil))
		require.True(t, it.Next())
		require.NoError(t, tx.Rollback(t.Context()))
		for _, target := range []string{"d1", "d0"} {
			require.False(t, it.Seek([]byte(target)))
			require.ErrorIs(t, it.Err(), ErrFinished)
		}

		for _, invalid := range []ScanOption{Limit(0), nil} {
			err := db.View(t.Context(), func(ctx context.Context, s *Snapshot) error {
				ctx, cancel := context.WithCancel(ctx)
				it := s.Iterator(ctx, invalid)
				it.Seek(b("e")) // reaches the end
				cancel()
				require.False(t, it.Seek(b("d")))
				return nil
			})
			require.ErrorContains(t, err, "the error of a scan was ignored")
		}
	})
}
