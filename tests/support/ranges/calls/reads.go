package calls

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
)

// scanner returns the keys that a scan yields.
type scanner func(opts ...app.ScanOption) ([]string, error)

func scannerOf(ctx context.Context, scan func(context.Context, ...app.ScanOption) iter.Seq2[app.KV, error]) scanner {
	return func(opts ...app.ScanOption) ([]string, error) {
		return collect(scan(ctx, opts...), func(kv app.KV) string { return string(kv.Key) })
	}
}

func iteratorOf(ctx context.Context, open func(context.Context, ...app.ScanOption) *app.Iterator) scanner {
	return func(opts ...app.ScanOption) (keys []string, _ error) {
		it := open(ctx, opts...)
		for it.Next() {
			keys = append(keys, string(it.Key()))
		}
		return keys, it.Err()
	}
}

func writesOf(list func(...app.ScanOption) iter.Seq2[app.Write, error]) scanner {
	return func(opts ...app.ScanOption) ([]string, error) {
		return collect(list(opts...), func(w app.Write) string { return string(w.Key) })
	}
}

// expectScans runs each scanner in both directions. The bounds are given as a range, and as the options that narrow it.
func (t *Target) expectScans(r app.KeyRange, scanners ...scanner) error {
	for i, scan := range scanners {
		keys, err := scan(app.From(r.Start), app.Before(r.End), app.PageSize(2))
		if err = then(err, func() error { return t.expectKeys(r, keys) }); err != nil {
			return fmt.Errorf("scan %d: %w", i+1, err)
		}
		keys, err = scan(app.Range(r.Start, r.End), app.Reverse())
		slices.Reverse(keys)
		if err = then(err, func() error { return t.expectKeys(r, keys) }); err != nil {
			return fmt.Errorf("reverse scan %d: %w", i+1, err)
		}
	}
	return nil
}

// then returns err, or else the result of check.
func then(err error, check func() error) error {
	if err != nil {
		return err
	}
	return check()
}

func scanSnapshot(ctx context.Context, t *Target, r app.KeyRange) error {
	s, err := t.db.Snapshot(ctx)
	if err != nil {
		return err
	}
	versions := func(opts ...app.ScanOption) ([]string, error) {
		return collect(s.ScanVersions(ctx, opts...), func(v app.Version) string { return string(v.Key) })
	}
	return t.expectScans(r, scannerOf(ctx, s.Scan), iteratorOf(ctx, s.Iterator), versions)
}

func scanTxn(ctx context.Context, t *Target, r app.KeyRange) (err error) {
	tx, err := t.db.Begin(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, tx.Rollback(ctx)) }()
	if err := t.putAll(tx, changed); err != nil {
		return err
	}
	return t.expectScans(r, scannerOf(ctx, tx.Scan), iteratorOf(ctx, tx.Iterator), writesOf(tx.Writes),
		writesOf(tx.Savepoint().Before))
}

func scanRaw(ctx context.Context, t *Target, r app.KeyRange) error {
	raw := t.db.Raw()
	if err := t.expectScans(r, scannerOf(ctx, raw.Scan), iteratorOf(ctx, raw.Iterator)); err != nil {
		return err
	}
	twice := raw.ScanRanges(ctx, []app.KeyRange{r, r}, app.Reverse())
	keys, err := collect(twice, func(kv app.KV) string { return string(kv.Key) })
	slices.Reverse(keys)
	half := len(keys) / 2
	return then(err, func() error { return errors.Join(t.expectKeys(r, keys[:half]), t.expectKeys(r, keys[half:])) })
}

func checksum(ctx context.Context, t *Target, r app.KeyRange) error {
	sum, err := t.db.Raw().Checksum(ctx, r)
	return then(err, func() error { return t.expectCount(r, int(sum.Pairs)) })
}

func runPlugin(ctx context.Context, t *Target, r app.KeyRange) error {
	name := t.Plugin
	if name == "" {
		name = "missing"
	}
	responses, err := collect(t.db.Raw().Coprocessor(ctx, name, "*", r, nil), slices.Clone[[]byte])
	if t.Plugin == "" && !r.Empty() {
		return expectError(err, app.ErrRejected, app.ErrUnsupported)
	}
	return then(err, func() error { return t.expectCount(r, len(slices.Concat(responses...))) })
}

// expectError checks that err is one of the wanted errors.
func expectError(err error, wanted ...error) error {
	if slices.ContainsFunc(wanted, func(want error) bool { return errors.Is(err, want) }) {
		return nil
	}
	return errors.Join(fmt.Errorf("the error is not %v", wanted), err)
}

func coprocess(ctx context.Context, t *Target, r app.KeyRange) error {
	s, err := t.db.Snapshot(ctx)
	if err != nil {
		return err
	}
	rows, parts := 0, []app.KeyRange(nil)
	for part, err := range query.Coprocess(ctx, s, t.Plan, t.planRanges(r)) {
		if err != nil {
			return err
		}
		n, err := t.Rows(part.Data)
		if err != nil {
			return err
		}
		rows, parts = rows+n, append(parts, part.Ranges...)
	}
	return errors.Join(t.expectCount(r, rows), t.expectDivided(r, parts))
}

// planRanges returns r, without lastKey if the plan cannot read it. Only a DAG reads single keys (tikv:
// src/coprocessor/checksum.rs: ChecksumContext::new), and no other range within the region includes that key.
func (t *Target) planRanges(r app.KeyRange) []app.KeyRange {
	last := app.SingleKey([]byte(lastKey))
	if t.Plan.Kind == query.PlanDAG || t.Keyspace || !r.Contains(last.Start) {
		return []app.KeyRange{r}
	}
	return slices.DeleteFunc([]app.KeyRange{{Start: r.Start, End: last.Start}, {Start: last.End, End: r.End}},
		app.KeyRange.Empty)
}

func locate(ctx context.Context, t *Target, r app.KeyRange) error {
	parts, err := collect(query.NewDirect(t.db).Locate(ctx, []app.KeyRange{r}),
		func(p query.Piece) []app.KeyRange { return p.Ranges })
	return then(err, func() error { return t.expectDivided(r, slices.Concat(parts...)) })
}

func assign(ctx context.Context, t *Target, r app.KeyRange) error {
	shares, err := query.NewDirect(t.db).Assign(ctx, []app.KeyRange{r})
	if !t.TiFlash && errors.Is(err, app.ErrUnavailable) {
		return nil
	}
	var parts []app.KeyRange
	for _, share := range shares {
		for _, piece := range share.Pieces[0] {
			parts = append(parts, piece.Ranges...)
		}
	}
	return then(err, func() error { return t.expectDivided(r, parts) })
}

// preload reads all keys through a client that fills its region cache concurrently.
func preload(ctx context.Context, t *Target, r app.KeyRange) (err error) {
	if r.Empty() {
		return nil // the client does not open, which a simulated test counts as a failure
	}
	other := *t
	if other.db, err = t.Open(ctx, app.WithPreload(r, 0)); err != nil {
		return err
	}
	return errors.Join(other.expectData(ctx, r, original, original), other.Close(ctx))
}
