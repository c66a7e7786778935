package scenarios_test

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

var (
	jobRange = tikvx.PrefixRange([]byte("job/"))
	// primaryApart puts the primary key of loseConflict into a region of its own.
	primaryApart = [][]byte{[]byte("b")}
)

// putKey writes one key and returns the commit timestamp.
func putKey(w *simtest.World, db *tikvx.Client, key, value string) tikvx.Timestamp {
	var commit tikvx.Commit
	w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
		return tx.Put([]byte(key), []byte(value))
	}, tikvx.ReportCommit(&commit)))
	return commit.TS
}

func freshTS(w *simtest.World, db *tikvx.Client) tikvx.Timestamp {
	ts, err := db.Timestamp(w.Context())
	w.NoErr(err)
	return ts
}

// loseConflict lets a transaction of a client with fast commits lose a write conflict on its primary "a". It has
// started at the commit timestamp of the last write to "job/1", so its rollback there leaves no record.
func loseConflict(w *simtest.World, db *tikvx.Client) {
	tx, err := db.Begin(w.Context(), tikvx.StartAt(putKey(w, db, "job/1", "old")))
	w.NoErr(err)
	putKey(w, db, "a", "winner")
	w.NoErr(tx.Put([]byte("a"), []byte("loser")))
	w.NoErr(tx.Put([]byte("job/1"), []byte("loser")))
	_, err = tx.Commit(w.Context())
	require.ErrorIs(w, err, tikvx.ErrConflict)
}

// watchObserver is the hook and the log of a client.
type watchObserver struct {
	registrations, changes atomic.Int64
	mu                     sync.Mutex
	log                    strings.Builder
	waiting                string
}

func (o *watchObserver) OnWatchProgress(_ context.Context, p tikvx.WatchProgress) {
	o.registrations.Add(int64(p.Registrations))
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waiting = p.Waiting
}

func (o *watchObserver) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.log.Write(p)
}

// said returns the log, and what the last report waits for.
func (o *watchObserver) said() (log, waiting string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.log.String(), o.waiting
}

func observedClient(w *simtest.World, name string, opts ...tikvx.ClientOption) (*tikvx.Client, *watchObserver) {
	o := new(watchObserver)
	return w.Client(name, append(opts, tikvx.WithHooks(o), tikvx.WithLogger(slog.New(slog.NewTextHandler(o, nil))))...), o
}

// startWatch watches a range from now on, in a client of its own. An error before the end of the run fails the test.
func startWatch(w *simtest.World, name string, r tikvx.KeyRange) *watchObserver {
	db, o := observedClient(w, name)
	after := freshTS(w, db)
	go func() {
		for batch, err := range db.Watch(w.Context(), r, after) {
			if w.Context().Err() == nil {
				w.NoErr(err)
			}
			o.changes.Add(int64(len(batch.Changes)))
		}
	}()
	return o
}

// delay writes a key, and returns how long it takes until the watch has yielded a change.
func (o *watchObserver) delay(w *simtest.World, db *tikvx.Client, key string) time.Duration {
	before, began := o.changes.Load(), time.Now()
	putKey(w, db, key, "v")
	for o.changes.Load() == before && time.Since(began) < 2*time.Minute {
		time.Sleep(100 * time.Millisecond)
	}
	return time.Since(began)
}
