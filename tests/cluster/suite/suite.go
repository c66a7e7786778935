// Package suite is the end-to-end suite: what a user does with transactions and raw keys, held
// against a running cluster.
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

// Kind is a kind of transactions: those of a client that has Options as defaults.
type Kind struct {
	Name    string
	Options []tikvx.TxnOption
	// one and many are how writes to one region, and to several, are committed.
	one, many tikvx.CommitMode
}

// The kinds.
var (
	Default     = Kind{Name: "default", one: tikvx.OnePhase, many: tikvx.AsyncCommit}
	TwoPhase    = Kind{"two-phase", []tikvx.TxnOption{tikvx.TwoPhaseOnly()}, tikvx.TwoPhase, tikvx.TwoPhase}
	Pessimistic = Kind{"pessimistic", []tikvx.TxnOption{tikvx.Pessimistic()}, tikvx.OnePhase, tikvx.AsyncCommit}
)

// checkTimeout bounds one check, also on an unoptimised TiKV on a busy machine.
const checkTimeout = 3 * time.Minute

// check is one thing that must work.
type check struct {
	name string
	run  func(ctx context.Context, db *tikvx.Client, prefix string) error
}

// checks are what every store serves, for each kind of transactions.
func (k Kind) checks() []check {
	return []check{
		{"a missing key is ErrNotFound", missingKey},
		{"a committed value is read back", readBack},
		{"a transaction reads its own writes", ownWrites},
		{"a snapshot does not move", snapshotStays},
		{"of two writers of a key one conflicts", conflict},
		{"an insert of an existing key fails", insertExisting},
		{"many keys in many regions commit together", manyRegions},
		{"scans see the buffer over the snapshot, both ways", scans},
		{"a savepoint undoes what came after it", savepoint},
		{"a rolled back transaction leaves nothing", rolledBack},
		{"the locks of a client that vanished are resolved", vanishedClient},
		{"Update retries until every increment counts", increments},
		{"writes to one region are committed in the mode " + k.one.String(), commitsIn(one, k.one)},
		{"writes to many regions are committed in the mode " + k.many.String(), commitsIn(spread, k.many)},
		{"two phases on demand", commitsIn(spread, tikvx.TwoPhase, tikvx.TwoPhaseOnly())},
		{"a snapshot reads the same again while others commit", repeatableReads},
		{"a key that is locked is refused, waited for, then locked", heldKey},
		{"every increment under a lock counts", lockedIncrements},
		{"locks guard what is only read", writeSkew},
		{"of two transactions in a deadlock one goes on", deadlock},
		{"a lock finds the newest version", changedKey},
	}
}

// newest are what unistore does not serve.
var newest = []check{
	{"a lock that is shared is refused to those who want it alone", sharedLock},
	{"a transaction that waits for a lock is listed", listedWait},
	{"statements that lock several keys lose no increment", statements},
	{"a transaction that is larger than its buffer takes effect at once", pipelined},
}

// Run runs the checks that every store serves on the cluster of a PD, on keys of their own. progress is told the name
// of each.
func Run(ctx context.Context, pd string, kind Kind, progress func(name string)) error {
	return run(ctx, pd, kind, kind.checks(), progress)
}

// RunNewest runs the checks that unistore does not serve.
func RunNewest(ctx context.Context, pd string, progress func(name string)) error {
	return run(ctx, pd, Kind{Name: "newest"}, newest, progress)
}

// SplitAlphabet makes the regions that an empty unistore has, on which the checks count.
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
	snap, err := db.Snapshot(ctx)
	if err != nil {
		return err
	}
	_, err = snap.Get(ctx, []byte(prefix+"nothing"))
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

func snapshotStays(ctx context.Context, db *tikvx.Client, prefix string) error {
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
		// A pessimistic transaction that has read nothing would only wait.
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

// manyRegions writes below, between and above the letters at which unistore
// splits its first regions.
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
	if err := tx.Put([]byte(prefix+"k"), []byte("v")); err != nil {
		return err
	}
	if err := tx.Rollback(ctx); err != nil {
		return err
	}
	return missingKey(ctx, db, prefix)
}

// vanishedClient lets a commit be abandoned half way by cancelling it, several
// times at several moments, and expects later readers to get along.
func vanishedClient(ctx context.Context, db *tikvx.Client, prefix string) error {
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

// increments lets 8 workers increment one key, each 25 times or, on a slow store, for 3 s.
func increments(ctx context.Context, db *tikvx.Client, prefix string) error {
	const workers, each = 8, 25
	until := time.Now().Add(3 * time.Second)
	var committed atomic.Int64
	err := together(workers, func(int) error {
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
