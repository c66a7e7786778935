package serve_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/ports"
)

// shards are the prefixes of the application's keys. Each write creates one new key under every prefix.
var shards = []string{"d1", "d2", "d3"}

func dataRange() tikvx.KeyRange { return tikvx.PrefixRange([]byte("d")) }

// application runs every kind of service on one client, and records what the services and the writes report.
type application struct {
	t      *testing.T
	db     *tikvx.Client
	folder string
	// stop ends the services, and waits for them.
	stop func()

	mu sync.Mutex
	// positions maps each service to the newest timestamp that it has reached. ended maps it to the error that ended it.
	positions map[string]ports.Timestamp
	ended     map[string]error
	// seen lists the keys that Watch and Follow have yielded.
	seen map[string][]string
	// commits and rawWrites map the ID of each write to its result.
	commits, rawWrites map[int]error
	writes             int
}

var services = map[string]func(*application, context.Context) error{
	"Watch": (*application).watch, "Follow": (*application).follow, "Lead": (*application).lead,
	"backup": (*application).backUp,
}

func newApplication(t *testing.T, db *tikvx.Client) *application {
	return &application{
		t: t, db: db, folder: t.TempDir(), positions: map[string]ports.Timestamp{}, ended: map[string]error{},
		seen: map[string][]string{}, commits: map[int]error{}, rawWrites: map[int]error{},
	}
}

// startApplication returns when all services are running.
func startApplication(t *testing.T, db *tikvx.Client) *application {
	a := newApplication(t, db)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for name, run := range services {
		running.Go(func() {
			err := run(a, ctx)
			a.do(func() { a.ended[name] = err })
		})
	}
	a.stop = inTurn([]func(){cancel, running.Wait})
	t.Cleanup(a.stop)
	time.Sleep(time.Second)
	a.requireProgress(serviceLag)
	return a
}

// serviceLag is the time that the services take to pass a timestamp on a healthy cluster.
const serviceLag = 6 * time.Second

func (a *application) do(f func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f()
}

// requireProgress waits for the given time, within which each service must pass the present.
func (a *application) requireProgress(within time.Duration) {
	a.t.Helper()
	began := time.Now()
	time.Sleep(within)
	a.mu.Lock()
	defer a.mu.Unlock()
	for name := range services {
		err, ended := a.ended[name]
		require.False(a.t, ended, "%s has ended: %v", name, err)
		require.True(a.t, a.positions[name].Time().After(began), "%s is stalled", name)
	}
}

func (a *application) watch(ctx context.Context) error {
	now, err := a.db.Timestamp(ctx)
	if err != nil {
		return err
	}
	return a.consume("Watch", a.db.Watch(ctx, dataRange(), now))
}

func (a *application) follow(ctx context.Context) error {
	return a.consume("Follow", a.db.Follow(ctx, dataRange(), 0))
}

func (a *application) consume(name string, batches iter.Seq2[tikvx.WatchBatch, error]) error {
	for batch, err := range batches {
		if err != nil {
			return err
		}
		a.do(func() {
			for _, c := range batch.Changes {
				assert.Greater(a.t, c.CommitTS, a.positions[name], "%s yields a change late", name)
				a.seen[name] = append(a.seen[name], string(c.Key))
			}
			a.positions[name] = batch.Through
		})
	}
	return nil
}

func (a *application) lead(ctx context.Context) error {
	return lease.Lead(ctx, a.db, []byte("leader"), func(ctx context.Context, l *lease.Lease) error {
		for ; ctx.Err() == nil; dial.Sleep(ctx, 3*time.Second) {
			var start ports.Timestamp
			err := l.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
				start = tx.StartTS()
				return tx.Put([]byte("work"), []byte("v"))
			})
			if err == nil {
				a.do(func() { a.positions["Lead"] = start })
			}
		}
		return ctx.Err()
	}, lease.TTL(9*time.Second))
}

func (a *application) backUp(ctx context.Context) error {
	return backup.Run(ctx, a.db, a.folder, backup.Options{
		Range: dataRange(), Every: 3 * time.Second, OnProgress: func(p backup.Progress) {
			assert.Zero(a.t, p.Gaps+p.Mismatches, "the backup's gaps and mismatches")
			a.do(func() { a.positions["backup"] = p.Position })
		},
	})
}

func (a *application) nextID() (id int) {
	a.do(func() {
		a.writes++
		id = a.writes
	})
	return id
}

func keyOf(shard string, id int) string { return fmt.Sprint(shard, "/", id) }

func (a *application) commit(ctx context.Context, db *tikvx.Client, opts ...tikvx.TxnOption) error {
	id := a.nextID()
	err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		for _, shard := range shards {
			if err := tx.Put([]byte(keyOf(shard, id)), []byte("v")); err != nil {
				return err
			}
		}
		return nil
	}, opts...)
	a.do(func() { a.commits[id] = err })
	return err
}

func (a *application) putRaw(ctx context.Context, db *tikvx.Client) error {
	id := a.nextID()
	err := db.Raw().Put(ctx, []byte(keyOf(shards[0], id)), []byte("v"))
	a.do(func() { a.rawWrites[id] = err })
	return err
}

// requireTrueOutcomes compares the results of the writes and of the stopped services with what a client reads.
func (a *application) requireTrueOutcomes(db *tikvx.Client) {
	t := a.t
	snapshot, err := db.Snapshot(t.Context())
	require.NoError(t, err)
	stored := keysOf(t, snapshot.Scan(t.Context(), tikvx.Within(dataRange())))
	requireOutcomes(t, a.commits, stored, shards)
	requireOutcomes(t, a.rawWrites, keysOf(t, db.Raw().Scan(t.Context(), tikvx.Within(dataRange()))), shards[:1])
	want := slices.Sorted(maps.Keys(stored))
	require.Equal(t, want, slices.Sorted(slices.Values(a.seen["Watch"])), "Watch")
	require.Equal(t, want, slices.Sorted(slices.Values(a.seen["Follow"])), "Follow")
	require.Equal(t, want, a.exportedKeys(), "backup")
}

func keysOf(t *testing.T, pairs iter.Seq2[tikvx.KV, error]) map[string]bool {
	keys := map[string]bool{}
	for _, pair := range collect(t, pairs) {
		keys[strings.TrimSuffix(pair, "=v")] = true
	}
	return keys
}

func requireOutcomes(t *testing.T, results map[int]error, stored map[string]bool, shards []string) {
	for id, err := range results {
		applied := err == nil || tikvx.OutcomeOf(err) == tikvx.Unknown && stored[keyOf(shards[0], id)]
		for _, shard := range shards {
			require.Equal(t, applied, stored[keyOf(shard, id)], "%s, after the result %v", keyOf(shard, id), err)
		}
	}
}

func (a *application) exportedKeys() (keys []string) {
	var export bytes.Buffer
	_, err := backup.Export(a.t.Context(), os.DirFS(a.folder), &export, backup.ExportOptions{})
	require.NoError(a.t, err)
	for line := range bytes.Lines(export.Bytes()) {
		var row struct{ Key string }
		require.NoError(a.t, json.Unmarshal(line, &row))
		if row.Key != "" {
			keys = append(keys, row.Key)
		}
	}
	return keys
}
