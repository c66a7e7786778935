// Package suite holds the end-to-end checks of transactions and RawKV, which run against a live cluster.
package suite

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx"
)

// Kind is a transaction configuration. The suite's client uses Options as its transaction defaults.
type Kind struct {
	Name    string
	Options []tikvx.TxnOption
	// The expected commit modes for writes to one region and to several regions.
	singleRegionMode, multiRegionMode tikvx.CommitMode
}

// The transaction configurations that the suite runs with.
var (
	Default     = Kind{Name: "default", singleRegionMode: tikvx.OnePhase, multiRegionMode: tikvx.AsyncCommit}
	TwoPhase    = Kind{"two-phase", []tikvx.TxnOption{tikvx.TwoPhaseOnly()}, tikvx.TwoPhase, tikvx.TwoPhase}
	Pessimistic = Kind{"pessimistic", []tikvx.TxnOption{tikvx.Pessimistic()}, tikvx.OnePhase, tikvx.AsyncCommit}
)

// checkTimeout limits one check. It is long enough for an unoptimised TiKV on a busy machine.
const checkTimeout = 3 * time.Minute

// check is a named end-to-end test. It writes only keys that contain prefix.
type check struct {
	name string
	run  func(ctx context.Context, db *tikvx.Client, prefix string) error
}

// checks returns the checks that every store supports.
func (k Kind) checks() []check {
	return []check{
		{"a missing key is ErrNotFound", missingKey},
		{"a committed value is read back", readBack},
		{"a transaction reads its own writes", ownWrites},
		{"a snapshot does not move", snapshotIsStable},
		{"of two writers of a key one conflicts", conflict},
		{"an insert of an existing key fails", insertExisting},
		{"many keys in many regions commit together", manyRegions},
		{"scans see the buffer over the snapshot, both ways", scans},
		{"a savepoint undoes what came after it", savepoint},
		{"a rolled back transaction leaves nothing", rolledBack},
		{"cancelled commits are atomic", cancelledCommits},
		{"Update retries until every increment counts", increments},
		{
			"writes to one region are committed in the mode " + k.singleRegionMode.String(),
			commitModeCheck(singleKey, k.singleRegionMode),
		},
		{
			"writes to many regions are committed in the mode " + k.multiRegionMode.String(),
			commitModeCheck(spreadKeys, k.multiRegionMode),
		},
		{"two phases on demand", commitModeCheck(spreadKeys, tikvx.TwoPhase, tikvx.TwoPhaseOnly())},
		{"a snapshot reads the same again while others commit", repeatableReads},
		{"a locked key fails with NoWait, times out, and is locked after its release", lockContention},
		{"every increment under a lock counts", lockedIncrements},
		{"locks prevent write skew", writeSkew},
		{"one of two deadlocked transactions continues", deadlock},
		{"a lock finds the newest version", lockChangedKey},
	}
}

// newestChecks cover features that unistore does not support.
var newestChecks = []check{
	{"a shared lock blocks exclusive locks", sharedLock},
	{"upgrades of a shared primary lose no increment, or are unsupported", upgradedIncrements},
	{"a transaction that waits for a lock is listed", checkLockWaitIsListed},
	{"statements that lock several keys lose no increment", statements},
	{"a transaction that is larger than its buffer takes effect at once", pipelined},
}

// Run runs the checks that every store supports against the cluster at pd. Each check uses its own keys. progress is
// called with the name of each check.
func Run(ctx context.Context, pd string, kind Kind, progress func(name string)) error {
	return run(ctx, pd, kind, kind.checks(), progress)
}

// RunNewest runs the checks that unistore does not support.
func RunNewest(ctx context.Context, pd string, progress func(name string)) error {
	return run(ctx, pd, Kind{Name: "newest"}, newestChecks, progress)
}

// SplitAlphabet splits the cluster into the regions that an empty unistore starts with. The checks rely on these
// boundaries.
func SplitAlphabet(ctx context.Context, db *tikvx.Client) error {
	_, err := db.Admin().SplitRegions(ctx, [][]byte{[]byte("m"), []byte("n"), []byte("t"), []byte("u")})
	return err
}

func run(
	ctx context.Context, pd string, kind Kind, checks []check, progress func(name string), opts ...tikvx.ClientOption,
) error {
	db, err := tikvx.Open(ctx, []string{pd}, append(slices.Clip(opts), tikvx.WithTxnDefaults(kind.Options...))...)
	if err != nil {
		return err
	}
	defer db.Close(ctx) //nolint:errcheck // the checks are over
	for i, c := range checks {
		progress(c.name)
		bounded, cancel := context.WithTimeout(ctx, checkTimeout)
		err := c.run(bounded, db, fmt.Sprintf("suite/%s/%02d/", kind.Name, i))
		cancel()
		if err != nil {
			return fmt.Errorf("suite %q: %s: %w", kind.Name, c.name, err)
		}
	}
	return nil
}

func missingKey(ctx context.Context, db *tikvx.Client, prefix string) error {
	return expectAbsent(ctx, db, prefix+"nothing")
}

func expectAbsent(ctx context.Context, db *tikvx.Client, key string) error {
	snap, err := db.Snapshot(ctx)
	if err != nil {
		return err
	}
	_, err = snap.Get(ctx, []byte(key))
	return expectError(err, tikvx.ErrNotFound)
}

func readBack(ctx context.Context, db *tikvx.Client, prefix string) error {
	tx, err := db.Begin(ctx)
	if err != nil {
		return err
	}
	if err := tx.Put([]byte(prefix+"k"), []byte("v")); err != nil {
		return err
	}
	commit, err := tx.Commit(ctx)
	if err != nil {
		return err
	}
	if err := expectValue(ctx, db.SnapshotAt(commit.TS), prefix+"k", "v"); err != nil {
		return err
	}
	_, err = db.SnapshotAt(commit.TS-1).Get(ctx, []byte(prefix+"k"))
	return expectError(err, tikvx.ErrNotFound)
}

func ownWrites(ctx context.Context, db *tikvx.Client, prefix string) error {
	return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		if err := tx.Put([]byte(prefix+"k"), []byte("mine")); err != nil {
			return err
		}
		v, err := tx.Get(ctx, []byte(prefix+"k"))
		if err != nil {
			return err
		}
		if string(v) != "mine" {
			return fmt.Errorf("read %q", v)
		}
		if err := tx.Delete([]byte(prefix + "k")); err != nil {
			return err
		}
		_, err = tx.Get(ctx, []byte(prefix+"k"))
		return expectError(err, tikvx.ErrNotFound)
	})
}

func snapshotIsStable(ctx context.Context, db *tikvx.Client, prefix string) error {
	if err := put(ctx, db, prefix+"k", "old"); err != nil {
		return err
	}
	snap, err := db.Snapshot(ctx)
	if err != nil {
		return err
	}
	if err := put(ctx, db, prefix+"k", "new"); err != nil {
		return err
	}
	return expectValue(ctx, snap, prefix+"k", "old")
}

func conflict(ctx context.Context, db *tikvx.Client, prefix string) error {
	first, err := db.Begin(ctx)
	if err != nil {
		return err
	}
	second, err := db.Begin(ctx)
	if err != nil {
		return err
	}
	for _, tx := range []*tikvx.Txn{first, second} {
		// The read is needed for a conflict: a pessimistic transaction that has read nothing would just lock the newest
		// version.
		if _, err := tx.Get(ctx, []byte(prefix+"k")); !errors.Is(err, tikvx.ErrNotFound) {
			return expectError(err, tikvx.ErrNotFound)
		}
		if err := tx.Put([]byte(prefix+"k"), []byte("v")); err != nil {
			return err
		}
	}
	if _, err := first.Commit(ctx); err != nil {
		return err
	}
	_, err = second.Commit(ctx)
	if tikvx.OutcomeOf(err) != tikvx.Aborted || !tikvx.Retryable(err) {
		return fmt.Errorf("the second commit: outcome %v, retryable %v: %w", tikvx.OutcomeOf(err), tikvx.Retryable(err), err)
	}
	return nil
}

func insertExisting(ctx context.Context, db *tikvx.Client, prefix string) error {
	if err := put(ctx, db, prefix+"k", "there"); err != nil {
		return err
	}
	tx, err := db.Begin(ctx)
	if err != nil {
		return err
	}
	if err := tx.Insert([]byte(prefix+"k"), []byte("mine")); err != nil {
		return err
	}
	_, err = tx.Commit(ctx)
	return expectError(err, tikvx.ErrKeyExists)
}

// manyRegions commits keys that start with every letter, so that they span all of unistore's initial regions.
func manyRegions(ctx context.Context, db *tikvx.Client, prefix string) error {
	var keys [][]byte
	for c := byte('a'); c <= 'z'; c++ {
		for i := range 20 {
			keys = append(keys, fmt.Appendf(nil, "%c/%s%03d", c, prefix, i))
		}
	}
	err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		for _, k := range keys {
			if err := tx.Put(k, k); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	snap, err := db.Snapshot(ctx)
	if err != nil {
		return err
	}
	found, err := snap.BatchGet(ctx, keys)
	if err != nil {
		return err
	}
	if len(found) != len(keys) {
		return fmt.Errorf("%d of %d keys are there", len(found), len(keys))
	}
	return nil
}

func scans(ctx context.Context, db *tikvx.Client, prefix string) error {
	err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		for i := range 10 {
			if err := tx.Put(fmt.Appendf(nil, "%s%d", prefix, i), []byte("s")); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		err := errors.Join(tx.Delete([]byte(prefix+"3")),
			tx.Put([]byte(prefix+"45"), []byte("b")), tx.Put([]byte(prefix+"7"), []byte("b")))
		if err != nil {
			return err
		}
		want := []string{"0=s", "1=s", "2=s", "4=s", "45=b", "5=s", "6=s", "7=b", "8=s", "9=s"}
		if err := expectScan(ctx, tx, prefix, want, tikvx.Prefix([]byte(prefix))); err != nil {
			return err
		}
		slices.Reverse(want)
		return expectScan(ctx, tx, prefix, want, tikvx.Prefix([]byte(prefix)), tikvx.Reverse())
	})
}

func savepoint(ctx context.Context, db *tikvx.Client, prefix string) error {
	err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		if err := tx.Put([]byte(prefix+"a"), []byte("kept")); err != nil {
			return err
		}
		sp := tx.Savepoint()
		err := errors.Join(tx.Put([]byte(prefix+"a"), []byte("undone")), tx.Put([]byte(prefix+"b"), []byte("undone")))
		if err != nil {
			return err
		}
		return sp.Rollback()
	})
	if err != nil {
		return err
	}
	snap, err := db.Snapshot(ctx)
	if err != nil {
		return err
	}
	if err := expectValue(ctx, snap, prefix+"a", "kept"); err != nil {
		return err
	}
	_, err = snap.Get(ctx, []byte(prefix+"b"))
	return expectError(err, tikvx.ErrNotFound)
}

func rolledBack(ctx context.Context, db *tikvx.Client, prefix string) error {
	tx, err := db.Begin(ctx)
	if err != nil {
		return err
	}
	key := prefix + "rolled-back"
	if err := tx.Put([]byte(key), []byte("v")); err != nil {
		return err
	}
	if err := tx.Rollback(ctx); err != nil {
		return err
	}
	return expectAbsent(ctx, db, key)
}

// cancelledCommits cancels 20 commits, each after a different delay. A later reader must see all of a transaction's
// writes or none, consistent with the reported outcome.
func cancelledCommits(ctx context.Context, db *tikvx.Client, prefix string) error {
	for i := range 20 {
		tx, err := db.Begin(ctx)
		if err != nil {
			return err
		}
		for _, c := range "amnz" {
			if err := tx.Put(fmt.Appendf(nil, "%c/%s%d", c, prefix, i), []byte("v")); err != nil {
				return err
			}
		}
		bounded, cancel := context.WithTimeout(ctx, time.Duration(i)*200*time.Microsecond)
		_, err = tx.Commit(bounded)
		cancel()
		if err := allOrNothing(ctx, db, prefix, i, tikvx.OutcomeOf(err)); err != nil {
			return err
		}
	}
	return nil
}

func allOrNothing(ctx context.Context, db *tikvx.Client, prefix string, i int, reported tikvx.Outcome) error {
	var keys [][]byte
	for _, c := range "amnz" {
		keys = append(keys, fmt.Appendf(nil, "%c/%s%d", c, prefix, i))
	}
	snap, err := db.Snapshot(ctx)
	if err != nil {
		return err
	}
	found, err := snap.BatchGet(ctx, keys)
	if err != nil {
		return err
	}
	switch {
	case len(found) != 0 && len(found) != len(keys):
		return fmt.Errorf("%d of %d keys are visible", len(found), len(keys))
	case reported == tikvx.Committed && len(found) == 0, reported == tikvx.Aborted && len(found) > 0:
		return fmt.Errorf("reported %v, and %d of %d keys are visible", reported, len(found), len(keys))
	}
	return nil
}

// increments runs 8 workers that each increment one key 25 times, or for 3 s on a slow store. No increment may be lost.
func increments(ctx context.Context, db *tikvx.Client, prefix string) error {
	const workers, each = 8, 25
	until := time.Now().Add(3 * time.Second)
	var committed atomic.Int64
	err := runConcurrently(workers, func(int) error {
		for n := 0; n == 0 || n < each && time.Now().Before(until); n++ {
			err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
				v, err := tx.Get(ctx, []byte(prefix+"n"))
				if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
					return err
				}
				return tx.Put([]byte(prefix+"n"), append(bytes.Clone(v), '+'))
			})
			if err != nil {
				return err
			}
			committed.Add(1)
		}
		return nil
	})
	if err != nil {
		return err
	}
	snap, err := db.Snapshot(ctx)
	if err != nil {
		return err
	}
	v, err := snap.Get(ctx, []byte(prefix+"n"))
	if err == nil && int64(len(v)) != committed.Load() {
		err = fmt.Errorf("%d increments counted of %d", len(v), committed.Load())
	}
	return err
}
