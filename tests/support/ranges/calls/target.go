// Package calls runs every call of the API that takes a key range, and compares its result with the keys in that range.
// The seeds, the properties and the cluster tests pass it the ranges of package ranges.
package calls

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/ranges"
)

// Target is the cluster or keyspace that the calls run on. They destroy its data, so nothing else may use it.
type Target struct {
	// Open opens a client of the target with further options.
	Open func(ctx context.Context, opts ...app.ClientOption) (*app.Client, error)
	// WithTimeout is [context.WithTimeout] for the target's clock.
	WithTimeout func(context.Context, time.Duration) (context.Context, context.CancelFunc)
	// Raw selects raw keys. Keyspace is set if the clients use a keyspace.
	Raw, Keyspace bool
	// Plan is a plan that reads all keys of its ranges. Rows returns the number of keys in one of its results.
	Plan query.Plan
	Rows func(data []byte) (int, error)
	// Plugin names a plug-in that returns one byte for each pair. If it is empty, the stores have no plug-ins.
	Plugin string
	// TiFlash is set if the regions have TiFlash replicas.
	TiFlash bool
	// Dir is a directory for backups. If it is empty, the calls that use files or goroutines are left out.
	Dir string

	db    *app.Client
	space ranges.Space
	// collected is a timestamp that GC has passed, or 0.
	collected ports.Timestamp
	// hasBackup is set once a backup has run. Its GC barrier outlasts it.
	hasBackup bool
}

// The values of all keys: between calls they have the first.
const original, changed = "original", "changed"

// lastKey is the last possible key of a region whose end is not an encoded key. It has no value.
const lastKey = "nnnnnnn"

// Prepare splits the regions and writes the keys. It returns the space that ranges must be drawn from.
func (t *Target) Prepare(ctx context.Context) (_ ranges.Space, err error) {
	if t.db, err = t.Open(ctx); err != nil {
		return t.space, err
	}
	t.space = ranges.Space{Keys: []string{
		"\x00", "\x00\x00", "a", "b\xff", "c", "m", "m\x00", "n", "s", "z", "\xff", "\xff\xff",
		strings.Repeat("\xff", t.db.Limits().Key),
	}}
	if _, err := t.admin().SplitRegions(ctx, bytesOf([]string{"\x00\x00", "m", "\xff"})); err != nil {
		return t.space, err
	}
	if !t.Raw && !t.Keyspace { // boundaries that are not encoded keys; no end key fits between lastKey and the second
		if _, err := t.db.Admin().Raw().SplitRegions(ctx, bytesOf([]string{"c", lastKey + "\x00\xff"})); err != nil {
			return t.space, err
		}
	}
	for region, err := range t.admin().Regions(ctx, app.KeyRange{}) {
		if err != nil {
			return t.space, err
		}
		if len(region.Range.End) > 0 {
			t.space.Boundaries = append(t.space.Boundaries, string(region.Range.End))
		}
	}
	return t.space, t.fill(ctx, original)
}

// Close closes the target's client.
func (t *Target) Close(ctx context.Context) error {
	if t.db == nil {
		return nil
	}
	return t.db.Close(ctx)
}

// Calls returns the calls that can run on the target.
func (t *Target) Calls() []Call {
	return slices.DeleteFunc(all(), func(c Call) bool {
		return c.keys == txnKeys && t.Raw || c.keys == rawKeys && !t.Raw || c.needsDir && t.Dir == ""
	})
}

// Run runs a call on a range, and restores the data. The error describes a wrong result. A call may reject an empty or
// reversed range with ErrMisuse, and must otherwise treat it as a range without keys.
func (t *Target) Run(ctx context.Context, c Call, r app.KeyRange) error {
	err := c.run(ctx, t, r)
	if r.Empty() && errors.Is(err, app.ErrMisuse) {
		err = nil
	}
	if err == nil && c.writes {
		err = t.fill(ctx, original)
	}
	if err != nil {
		return fmt.Errorf("%s on %s (raw %v, keyspace %v): %w", c, ranges.Format(r), t.Raw, t.Keyspace, err)
	}
	return nil
}

func (t *Target) admin() *app.Admin {
	if t.Raw {
		return t.db.Admin().Raw()
	}
	return t.db.Admin()
}

// resendingRaw returns a view whose writes succeed even if a merge leaves the outcome of an attempt unknown.
func (t *Target) resendingRaw() *app.Raw { return t.db.Raw(app.Unordered()) }

// fill gives all keys a value. It then reads them, so that the commit leaves no lock.
func (t *Target) fill(ctx context.Context, value string) (err error) {
	if t.Raw {
		var pairs []app.KV
		for _, k := range t.space.Keys {
			pairs = append(pairs, app.KV{Key: []byte(k), Value: []byte(value)})
		}
		err = t.resendingRaw().BatchPut(ctx, pairs)
	} else {
		err = t.db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return t.putAll(tx, value) })
	}
	if err != nil {
		return fmt.Errorf("writing the keys: %w", err)
	}
	return t.expectData(ctx, app.KeyRange{}, value, value)
}

func (t *Target) putAll(tx *app.Txn, value string) error {
	for _, k := range t.space.Keys {
		if err := tx.Put([]byte(k), []byte(value)); err != nil {
			return err
		}
	}
	return nil
}

// expectData checks the values of the keys inside and outside r. An empty value means that they must be absent.
func (t *Target) expectData(ctx context.Context, r app.KeyRange, inside, outside string) error {
	scan := t.db.Raw().Scan(ctx)
	if !t.Raw {
		s, err := t.db.Snapshot(ctx)
		if err != nil {
			return err
		}
		scan = s.Scan(ctx)
	}
	got := map[string]string{}
	for kv, err := range scan {
		if err != nil {
			return fmt.Errorf("reading the keys: %w", err)
		}
		got[string(kv.Key)] = string(kv.Value)
	}
	for _, k := range t.space.Keys {
		want := outside
		if r.Contains([]byte(k)) {
			want = inside
		}
		if got[k] != want {
			return fmt.Errorf("%s has the value %q, not %q", ranges.FormatKey([]byte(k)), got[k], want)
		}
	}
	return nil
}

// keysIn returns the target's keys in r, in ascending order.
func (t *Target) keysIn(r app.KeyRange) []string {
	return slices.DeleteFunc(slices.Clone(t.space.Keys), func(k string) bool { return !r.Contains([]byte(k)) })
}

// expectKeys checks that got lists the keys of r in ascending order.
func (t *Target) expectKeys(r app.KeyRange, got []string) error {
	if want := t.keysIn(r); !slices.Equal(got, want) {
		return fmt.Errorf("the keys are %s, not %s", formatKeys(got), formatKeys(want))
	}
	return nil
}

// expectCount checks that n is the number of keys in r.
func (t *Target) expectCount(r app.KeyRange, n int) error {
	if want := len(t.keysIn(r)); n != want {
		return fmt.Errorf("%d keys are counted, not %d", n, want)
	}
	return nil
}

// expectCovered checks that the parts overlap r, and cover its start and its keys.
func (t *Target) expectCovered(r app.KeyRange, parts []app.KeyRange) error {
	if r.Empty() && len(parts) > 0 {
		return fmt.Errorf("an empty range has %d parts", len(parts))
	}
	for _, part := range parts {
		if part.Empty() || !part.Overlaps(r) {
			return fmt.Errorf("the part %s is outside the range", ranges.Format(part))
		}
	}
	start := r.Start
	if len(start) == 0 {
		start = key.First()
	}
	for _, k := range append(bytesOf(t.keysIn(r)), start) {
		if r.Contains(k) && !slices.ContainsFunc(parts, func(part app.KeyRange) bool { return part.Contains(k) }) {
			return fmt.Errorf("no part has %s", ranges.FormatKey(k))
		}
	}
	return nil
}

// expectDivided checks that the parts cover r, and that each of its keys, and no other, is in exactly one of them.
func (t *Target) expectDivided(r app.KeyRange, parts []app.KeyRange) error {
	var got []string
	for _, part := range parts {
		got = append(got, t.keysIn(part)...)
	}
	slices.Sort(got)
	return errors.Join(t.expectCovered(r, parts), t.expectKeys(r, got))
}

// collect returns a property of each item of a sequence, and the error that ends the sequence.
func collect[T, P any](seq iter.Seq2[T, error], property func(T) P) (list []P, _ error) {
	for item, err := range seq {
		if err != nil {
			return list, err
		}
		list = append(list, property(item))
	}
	return list, nil
}

func bytesOf(keys []string) (list [][]byte) {
	for _, k := range keys {
		list = append(list, []byte(k))
	}
	return list
}

func formatKeys(keys []string) (list []string) {
	for _, k := range keys {
		list = append(list, ranges.FormatKey([]byte(k)))
	}
	return list
}
