package main

import (
	"context"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/feed"
)

// runFeed runs a new feed of the key "other", until it has written its effect user/total.
func runFeed(t *testing.T, pd string) {
	db, err := tikvx.Open(t.Context(), []string{pd})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close(t.Context())) }()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	go func() {
		defer stop()
		for _, err := db.Get(ctx, []byte("user/total")); err != nil && ctx.Err() == nil; {
			_, err = db.Get(ctx, []byte("user/total"))
		}
	}()
	apply := func(_ context.Context, tx *tikvx.Txn, _ []tikvx.Change) error {
		return tx.Put([]byte("user/total"), []byte("1"))
	}
	err = feed.Run(ctx, db, []byte("feed/total"), tikvx.SingleKey([]byte("other")), apply, feed.Options{Existing: true})
	require.ErrorIs(t, err, tikvx.ErrCancelled)
}

func TestRestoresNameTheFeedThatBlocksThem(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t, sim.Config{})
	f.record()
	dir := t.TempDir()
	before, after := filepath.Join(dir, "before.jsonl"), filepath.Join(dir, "after.jsonl")
	run := func(want int, args ...string) (out, stderr string) {
		status, out, stderr := call(t, append(args, "--pd", f.pd)...)
		require.Equal(t, want, status, stderr)
		return out, stderr
	}
	run(0, "dump", "--prefix", "user/", "-o", before)
	text, _ := run(0, "dump")
	at := regexp.MustCompile(`"timestamp":"(\d+)"`).FindStringSubmatch(text)[1]
	runFeed(t, f.pd)
	run(0, "dump", "--prefix", "user/", "-o", after)
	run(0, "load", after, "--verify")

	for _, restore := range [][]string{
		{"load", before, "--replace", "--yes"},
		{"backup", "restore", f.dir, "--prefix", "user/", "--yes"},
		{"flashback", "--prefix", "user/", "--at", at, "--job", filepath.Join(dir, "job.json"), "--yes"},
	} {
		f.expect("", "put", "user/total", "1")
		_, stderr := run(statusFailed, restore...)
		require.Regexp(t, `the key of the feed is "feed/total"\n.*effects without its key.* --ignore-feeds,`, stderr)
		f.expect("1", "get", "user/total")
		run(0, append(restore, "--ignore-feeds")...)
		run(statusNotFound, "get", "user/total")
	}
}
