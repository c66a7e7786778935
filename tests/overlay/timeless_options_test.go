//go:build overlay

package overlay

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// sampleOptions maps the name of an option to a value of it. A duration is shorter than the TTL of a lock.
func sampleOptions() map[string]any {
	x, z := []byte("x"), []byte("z")
	return map[string]any{
		"AllowDiskFull": app.AllowDiskFull(), "Assertions": app.Assertions(ports.AssertionsStrict),
		"BlockReaders": app.BlockReaders(), "BufferSize": app.BufferSize(1 << 20), "CacheTxnReads": app.CacheTxnReads(),
		"CommitAfter": app.CommitAfter(ports.TimestampAt(clockStart())), "CommitWithin": app.CommitWithin(time.Second),
		"DeferUniqueness": app.DeferUniqueness(), "FailOnLock": app.FailOnLock(), "HoldGC": app.HoldGC(),
		"MaxFlushes": app.MaxFlushes(1), "OnMemory": app.OnMemory(func(int) {}), "Pessimistic": app.Pessimistic(),
		"Pipelined": app.Pipelined(), "ReportCommit": app.ReportCommit(new(app.Commit)), "Serializable": app.Serializable(),
		"SplitLargeWrites": app.SplitLargeWrites(), "TwoPhaseOnly": app.TwoPhaseOnly(),
		"TxnLimits": app.TxnLimits(app.Limits{}), "TxnSource": app.TxnSource(1),

		"AttemptTimeout": app.AttemptTimeout(time.Second), "BusyThreshold": app.BusyThreshold(time.Second),
		"CacheReads": app.CacheReads(), "HighPriority": app.HighPriority(), "Hooks": app.Hooks(),
		"LowPriority": app.LowPriority(), "NotFillCache": app.NotFillCache(),
		"PreferStores": app.PreferStores(map[string]string{"zone": "a"}), "ReplicaRead": app.ReplicaRead(app.Mixed),
		"ReportCost": app.ReportCost(new(app.Cost)), "RequestSource": app.RequestSource("test"),
		"ResourceGroup": app.ResourceGroup("default"), "ResourceTag": app.ResourceTag(x), "TaskID": app.TaskID(1),
		"TraceID": app.TraceID(x, 0), "Unlimited": app.Unlimited(), "VotersOnly": app.VotersOnly(),

		"After": app.After([]byte("a")), "Before": app.Before(z), "From": app.From(x), "KeysOnly": app.KeysOnly(),
		"Limit": app.Limit(1), "PageSize": app.PageSize(1), "Prefix": app.Prefix(x), "Range": app.Range(x, z),
		"Reverse": app.Reverse(), "Sample": app.Sample(2), "Within": app.Within(app.SingleKey(x)),

		"CheckExistence": app.CheckExistence(), "NoWait": app.NoWait(), "OnlyIfExists": app.OnlyIfExists(),
		"ReturnValues": app.ReturnValues(), "Shared": app.Shared(), "WaitUpTo": app.WaitUpTo(time.Second),

		"DeleteOnFullDisk": app.DeleteOnFullDisk(), "OnProgress": app.OnProgress(func(app.RangeReport) {}),
		"Parallel": app.Parallel(1),

		"FastCommits": app.FastCommits(), "WithDefaultTimeout": app.WithDefaultTimeout(time.Second),
		"WithEmptyValues": app.WithEmptyValues(), "WithFlightRecorder": app.WithFlightRecorder(10, func(io.Reader) {}),
		"WithForwarding": app.WithForwarding(), "WithLimits": app.WithLimits(app.Limits{}),
		"WithLogger": app.WithLogger(slog.New(slog.DiscardHandler)), "WithRecord": app.WithRecord(io.Discard, 1),
		"WithPreload": app.WithPreload(app.KeyRange{}, time.Minute), "WithResourceGroup": app.WithResourceGroup("default"),
		"WithSafePointCheck": app.WithSafePointCheck(), "WithStoreLimit": app.WithStoreLimit(1),
		"WithTiDBOrigin": app.WithTiDBOrigin(), "WithTxnDefaults": app.WithTxnDefaults(app.FailOnLock()),
		"WithZone": app.WithZone("a"), "WithoutOverloadControl": app.WithoutOverloadControl(),
		"WithoutMergedReads": app.WithoutMergedReads(), "WithoutMergedWrites": app.WithoutMergedWrites(),
	}
}

// exemptOptions returns the options, and the types of options, that need no sample.
func exemptOptions() []string {
	return strings.Fields(strings.Join([]string{
		// Raw keys have no locks.
		"RawOption PutOption",
		// These rule out the pass without times, or their calls do.
		"GCOption SplitOption DestroyOption WatchOption SaveFlashback IgnoreFeeds IgnoreTables SkipLockScan " +
			"AlsoValidUntil ValidUntil LockAt",
		"CausalConsistency CheckCommitTS StartAt ReadCommitted ReadCommittedChecked StaleRead",
		// Only the connections of a real cluster read these.
		"WithPD WithConnections WithSpreadConnections WithCompression WithKeepalive WithTLS WithTLSConfig WithDialer",
		"WithDialOptions WithoutRawSyscalls WithoutFrameEdits",
		// A client in a keyspace of its own meets no lock of the writer.
		"WithKeyspace",
		// These serve diagnostics and the simulator.
		"WithHooks WithObserver WithVisitor WithHost WithKnobs WithPanics WithSeed",
	}, " "))
}

// declaredOptions returns the names of the options in package app that are not exempt.
func declaredOptions(t *testing.T) (names []string) {
	files, err := filepath.Glob("../../app/*.go")
	require.NoError(t, err)
	declaration, exempt := regexp.MustCompile(`(?m)^func ([A-Z]\w*)\([^{]*\) (\w+Option) \{`), exemptOptions()
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, m := range declaration.FindAllStringSubmatch(string(text), -1) {
			if !strings.HasSuffix(file, "_test.go") && !slices.Contains(exempt, m[1]) && !slices.Contains(exempt, m[2]) {
				names = append(names, m[1])
			}
		}
	}
	return names
}

// optionsOf returns a list with the option if it has the type T.
func optionsOf[T any](option any) []T {
	if o, ok := option.(T); ok {
		return []T{o}
	}
	return nil
}

// inUpdate calls f in an Update, and returns what f has seen, the error, and whether the Update was retried.
func inUpdate(
	ctx context.Context, db *app.Client, f func(context.Context, *app.Txn) (string, error), opts ...app.TxnOption,
) (seen string) {
	attempts := 0
	err := db.Update(ctx, func(ctx context.Context, tx *app.Txn) (err error) {
		attempts++
		seen, err = f(ctx, tx)
		return err
	}, opts...)
	return fmt.Sprint(seen, errorClass(err), attempts > 1)
}

// usesOf returns an observer of x for each kind of call that takes the option.
func usesOf(option any) (uses []observer) {
	x := []byte("x")
	transaction := func(key string) observer {
		return func(ctx context.Context, w *simtest.World, db *app.Client) string {
			if o, ok := option.(app.ClientOption); ok {
				db = w.Client("other", o)
			}
			locks, opts := optionsOf[app.LockOption](option), optionsOf[app.TxnOption](option)
			if locks != nil {
				opts = append(opts, app.Pessimistic())
			}
			return inUpdate(ctx, db, func(ctx context.Context, tx *app.Txn) (string, error) {
				seen := scanned(tx.Scan(ctx, optionsOf[app.ScanOption](option)...))
				if locks != nil {
					_, err := tx.Lock(ctx, [][]byte{x}, locks...)
					return seen, err
				}
				return seen, tx.Put([]byte(key), x)
			}, opts...)
		}
	}
	switch option.(type) {
	case app.ClientOption, app.TxnOption:
		uses = append(uses, transaction("x"), transaction("z"))
	case app.ScanOption, app.LockOption:
		uses = append(uses, transaction("z"))
	}
	if o, ok := option.(app.SnapshotOption); ok {
		uses = append(uses, func(ctx context.Context, _ *simtest.World, db *app.Client) (seen string) {
			err := db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
				seen = valueOrClass(s.Get(ctx, x))
				return nil
			}, o)
			return seen + errorClass(err)
		})
	}
	if o, ok := option.(app.RangeOption); ok {
		uses = append(uses, func(ctx context.Context, _ *simtest.World, db *app.Client) string {
			_, err := db.DeleteRange(ctx, app.SingleKey(x), o)
			return errorClass(err)
		})
	}
	return uses
}

// requireNoOutcomeLost checks that a search finds all that an observer can see only because of a killed write's locks.
func requireNoOutcomeLost(t *testing.T, task observer) {
	t.Helper()
	want, _ := afterAKilledWrite(task).search(t, sim.Config{}, sim.Bounds{AllOrders: true, Kills: 1})
	withoutLocks, _ := searchedTest(func(w *simtest.World, db *app.Client) string {
		if w.Choose(2) == 1 {
			w.NoErr(writeKey(w.Context(), db, "x", "1"))
		}
		return task(w.Context(), w, db)
	}).search(t, sim.Config{}, sim.Bounds{AllOrders: true})
	want = slices.DeleteFunc(want, func(seen string) bool { return seen == "" || slices.Contains(withoutLocks, seen) })
	if len(want) > 0 {
		t.Logf("only locks cause the outcomes %q", want)
		found, _ := afterAKilledWrite(task).search(t, sim.Config{}, searchWithAKill)
		require.Subset(t, found, want, "the call notices locks, so it must report that to the search")
	}
}

func TestNoOptionNoticesThatAKillsLocksAreResolved(t *testing.T) {
	samples := sampleOptions()
	names := slices.Sorted(maps.Keys(samples))
	require.ElementsMatch(t, declaredOptions(t), names, "each option needs a sample or an exemption")
	if testing.Short() {
		names = names[:1]
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			uses := usesOf(samples[name])
			require.NotEmpty(t, uses, "no call takes an option of this type")
			for _, use := range uses {
				requireNoOutcomeLost(t, use)
			}
		})
	}
}

func TestNoCallNoticesThatAKillsLocksAreResolved(t *testing.T) {
	for _, r := range receivers() {
		if !slices.Contains([]string{"Client", "Snapshot", "Txn"}, r.name) {
			continue // raw keys have no locks, and the other transactions differ by an option
		}
		methods := r.calls()
		if testing.Short() {
			methods = methods[:1]
		}
		for _, method := range methods {
			t.Run(r.name+"."+method, func(t *testing.T) {
				call := func(ctx context.Context, value any) error {
					return callMethod(ctx, reflect.ValueOf(value).MethodByName(method))
				}
				requireNoOutcomeLost(t, func(ctx context.Context, w *simtest.World, db *app.Client) string {
					if r.name != "Txn" {
						value, _ := r.open(ctx, w, db)
						return errorClass(call(ctx, value))
					}
					// The timestamp of Txn.Commit would restart each search.
					return inUpdate(ctx, db, func(ctx context.Context, tx *app.Txn) (string, error) {
						return errorClass(call(ctx, tx)), tx.Put([]byte("z"), []byte("1"))
					})
				})
			})
		}
	}
}
