package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/tikvx/tikvx"
)

// exportsPerCheck limits the exports of one check. On a busy machine, snapshots would otherwise arrive faster than they
// are exported.
const exportsPerCheck = 3

// exportChecker compares the exports of a backup with snapshots of its source. It reads each snapshot while it is
// current, and so needs no GC barrier. Such a barrier would hide a failure of the backup's own barrier. Only sample may
// run concurrently with other methods.
type exportChecker struct {
	*backupProcess
	client *tikvx.Client
	// roundsDown is set if the backup's range overlaps the keys that begin with "r", outside keyspaces. An export may then
	// round its timestamp down to the start of its segment. check reads the source at that earlier timestamp, so check
	// must run before GC passes it.
	roundsDown bool

	mu sync.Mutex
	// pending lists the snapshots that await their comparison, and checked those that matched their export. Both are in
	// timestamp order.
	pending, checked []sourceSnapshot

	exports int
	wrong   []string
	// gaps is the set of the first timestamps after the gaps that check has seen in the backup. bases is the set of the
	// base files that check has seen.
	gaps  map[tikvx.Timestamp]bool
	bases map[string]bool
}

// sourceSnapshot has the pairs of a backup's range at a timestamp.
type sourceSnapshot struct {
	ts    tikvx.Timestamp
	pairs map[string]string
}

func newExportChecker(b *backupProcess, client *tikvx.Client, roundsDown bool) *exportChecker {
	return &exportChecker{
		backupProcess: b, client: client, roundsDown: roundsDown,
		gaps: map[tikvx.Timestamp]bool{}, bases: map[string]bool{},
	}
}

// readSnapshot reads the keys under prefix at a timestamp, or at the current one for 0.
func readSnapshot(
	ctx context.Context, client *tikvx.Client, prefix string, ts tikvx.Timestamp,
) (_ sourceSnapshot, err error) {
	if ts == 0 {
		if ts, err = client.Timestamp(ctx); err != nil {
			return sourceSnapshot{}, err
		}
	}
	s := sourceSnapshot{ts: ts, pairs: map[string]string{}}
	for kv, err := range client.SnapshotAt(ts).Scan(ctx, tikvx.Prefix([]byte(prefix))) {
		if err != nil {
			return s, err
		}
		s.pairs[string(kv.Key)] = string(kv.Value)
	}
	return s, nil
}

// difference describes one key on which pairs and the snapshot disagree, or returns "" if they are equal.
func (s sourceSnapshot) difference(pairs map[string]string) string {
	for _, side := range []map[string]string{s.pairs, pairs} {
		for key := range side {
			want, wanted := s.pairs[key]
			if got, present := pairs[key]; got != want || present != wanted {
				return fmt.Sprintf("at %d, %q is %q (present: %t), want %q (%t)", s.ts, key, got, present, want, wanted)
			}
		}
	}
	return ""
}

// sample reads the source at random intervals with the given mean, until ctx ends. The backup must have a base.
func (c *exportChecker) sample(ctx context.Context, interval time.Duration) error {
	for sleep(ctx, rand.N(2*interval)) == nil {
		s, err := readSnapshot(ctx, c.client, c.prefix, 0)
		if err == nil {
			c.mu.Lock()
			c.pending = append(c.pending, s)
			c.mu.Unlock()
		} else if ctx.Err() == nil && !isTransient(err) {
			return fmt.Errorf("%s: read the source: %w", c.name, err)
		}
	}
	return nil
}

// isTransient reports whether err is one that killed stores, conflicts or a short GC life time explain.
func isTransient(err error) bool {
	return errors.Is(err, tikvx.ErrUnavailable) || errors.Is(err, tikvx.ErrTooOld) || tikvx.Retryable(err)
}

// check records the problems, gaps and bases of the backup. It then takes the pending snapshots that the backup's
// position has passed, compares up to exportsPerCheck of them with exports, and drops the others.
func (c *exportChecker) check(ctx context.Context, statusFlags ...string) error {
	s, err := c.status(ctx, statusFlags...)
	if err != nil {
		return err
	}
	if s.problem != "" {
		c.wrong = append(c.wrong, c.name+": "+s.problem)
	}
	for i := 1; i < len(s.Intervals); i++ {
		c.gaps[s.Intervals[i].From.TS] = true
	}
	names, _ := filepath.Glob(filepath.Join(c.dir, "base-*.jsonl.gz")) // the pattern is valid
	for _, name := range names {
		c.bases[name] = true
	}
	c.mu.Lock()
	var due []sourceSnapshot
	for len(c.pending) > 0 && c.pending[0].ts <= s.Position.TS {
		due, c.pending = append(due, c.pending[0]), c.pending[1:]
	}
	c.mu.Unlock()
	for _, want := range spread(due, exportsPerCheck) {
		if err := c.compare(ctx, want, c.roundsDown); err != nil {
			return err
		}
	}
	return nil
}

// recheck verifies all files of the backup, and compares up to n checked snapshots with new exports. It chooses
// snapshots no older than keep, the backup's --keep: neither the backup's retention nor GC in the source may have
// changed their exports. The backup must be stopped.
func (c *exportChecker) recheck(ctx context.Context, keep time.Duration, n int) error {
	if err := c.check(ctx, "--verify"); err != nil {
		return err
	}
	kept := slices.DeleteFunc(slices.Clone(c.checked), func(s sourceSnapshot) bool {
		return time.Since(s.ts.Time()) > keep
	})
	for _, want := range spread(kept, n) {
		if err := c.compare(ctx, want, false); err != nil {
			return err
		}
	}
	return nil
}

// spread returns up to n evenly spaced snapshots of list, including the first and the last. n is at least 2.
func spread(list []sourceSnapshot, n int) (chosen []sourceSnapshot) {
	if len(list) <= n {
		return list
	}
	for i := range n {
		chosen = append(chosen, list[i*(len(list)-1)/(n-1)])
	}
	return chosen
}

// compare exports the backup at want's timestamp, and records any difference from want. If mayBeEarlier is set, the
// export may have an earlier timestamp, and is then compared with the source at that timestamp.
func (c *exportChecker) compare(ctx context.Context, want sourceSnapshot, mayBeEarlier bool) error {
	path := c.dir + ".export"
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	cmd := c.export(ctx, want.ts)
	if mayBeEarlier {
		cmd.Args = append(cmd.Args, "--accept-earlier")
	}
	cmd.Stdout = file
	_, failure := timed(cmd)
	if err := errors.Join(file.Close(), ctx.Err()); err != nil {
		return err
	}
	c.exports++
	if failure != nil {
		c.wrong = append(c.wrong, failure.Error())
		return nil
	}
	at, got, err := readDump(path)
	if err == nil && mayBeEarlier && at < want.ts {
		want, err = readSnapshot(ctx, c.client, c.prefix, at)
	}
	switch text := want.difference(got); {
	case err != nil:
		return fmt.Errorf("%s: the export at %d: %w", c.name, want.ts, err)
	case at != want.ts:
		c.wrong = append(c.wrong, fmt.Sprintf("%s: the export at %d has the timestamp %d", c.name, want.ts, at))
	case text != "":
		c.wrong = append(c.wrong, c.name+": "+text)
	case len(c.checked) == 0 || at > c.checked[len(c.checked)-1].ts:
		c.checked = append(c.checked, want)
	}
	return nil
}
