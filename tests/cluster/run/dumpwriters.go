package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"sync"
	"time"

	"github.com/tikvx/tikvx"
)

const (
	dumpWriters = 2
	// warmUpCommits is the number of commits before the command starts.
	warmUpCommits = 20
	maxDumpSplits = 40
	splitInterval = 100 * time.Millisecond
)

// loggedCommit is a committed transaction. An empty value stands for a deletion.
type loggedCommit struct {
	ts     tikvx.Timestamp
	writes map[string]string
}

type commitLog []loggedCommit

// applyUpTo applies the commits that a snapshot at ts contains. It fails unless some commits lie on either side of ts.
func (l commitLog) applyUpTo(ts tikvx.Timestamp, pairs map[string]string) error {
	slices.SortFunc(l, func(a, b loggedCommit) int { return cmp.Compare(a.ts, b.ts) })
	visible := slices.IndexFunc(l, func(c loggedCommit) bool { return c.ts > ts })
	if visible <= 0 {
		return fmt.Errorf("all %d commits lie on one side of the dump's timestamp", len(l))
	}
	logf("  %d commits precede the dump's timestamp, and %d follow it", visible, len(l)-visible)
	for _, c := range l[:visible] {
		for key, value := range c.writes {
			if pairs[key] = value; value == "" {
				delete(pairs, key)
			}
		}
	}
	return nil
}

// whileChanging runs cmd while transactions update, insert and delete keys under prefix, and while the regions under
// dumpPrefix split. It returns the commits.
func whileChanging(ctx context.Context, pd, prefix string, keys int, cmd *exec.Cmd) (commitLog, error) {
	client, err := tikvx.Open(ctx, []string{pd})
	if err != nil {
		return nil, err
	}
	var (
		tasks   sync.WaitGroup
		mu      sync.Mutex
		commits commitLog
		splits  int
	)
	// Ending running stops the tasks between their calls, so that every outcome is known.
	running, stop := context.WithCancelCause(ctx)
	warm := make(chan struct{})
	for range dumpWriters {
		tasks.Go(func() {
			for running.Err() == nil {
				c, err := changeKeys(ctx, client, prefix, keys)
				if err != nil {
					stop(err)
					return
				}
				mu.Lock()
				if commits = append(commits, c); len(commits) == warmUpCommits {
					close(warm)
				}
				mu.Unlock()
			}
		})
	}
	select {
	case <-warm:
		tasks.Go(func() {
			var err error
			if splits, err = splitAtRandom(ctx, running, client, keys); err != nil {
				stop(err)
			}
		})
		_, err = timed(cmd)
	case <-running.Done():
	}
	err = errors.Join(err, context.Cause(running))
	stop(nil)
	tasks.Wait()
	logf("  %s beside %d commits and %d splits", cmd.Args[1], len(commits), splits)
	return commits, errors.Join(err, client.Close(ctx))
}

// changeKeys commits an update, an insertion and a deletion, which are usually in different regions.
func changeKeys(ctx context.Context, client *tikvx.Client, prefix string, keys int) (loggedCommit, error) {
	pick := func() string { return dumpKey(prefix, rand.IntN(keys)) }
	value := fmt.Sprint(rand.Uint64())
	writes := map[string]string{pick(): value, pick() + "+": value, pick(): ""}
	var commit tikvx.Commit
	err := client.Update(ctx, func(_ context.Context, tx *tikvx.Txn) (err error) {
		for key, value := range writes {
			if value == "" {
				err = errors.Join(err, tx.Delete([]byte(key)))
			} else {
				err = errors.Join(err, tx.Put([]byte(key), []byte(value)))
			}
		}
		return err
	}, tikvx.ReportCommit(&commit))
	return loggedCommit{commit.TS, writes}, err
}

// splitAtRandom splits a region at once, and then at intervals until running ends. It returns the number of splits.
func splitAtRandom(ctx, running context.Context, client *tikvx.Client, keys int) (splits int, _ error) {
	ticker := time.NewTicker(splitInterval)
	defer ticker.Stop()
	for splits < maxDumpSplits {
		if _, err := client.Admin().SplitRegions(ctx, [][]byte{[]byte(dumpKey(dumpPrefix, rand.IntN(keys)))}); err != nil {
			return splits, err
		}
		splits++
		select {
		case <-ticker.C:
		case <-running.Done():
			return splits, nil
		}
	}
	return splits, nil
}
