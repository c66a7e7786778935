package query

import (
	"context"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/direct"
	"github.com/tikvx/tikvx/ports"
)

// Share is the part of a query that one TiFlash store is to read. It belongs to the caller.
type Share struct {
	Store app.Store
	// Pieces[i] has the store's pieces of the i-th list of ranges, in key order.
	Pieces [][]Piece
}

// Assign divides ranges evenly among the TiFlash stores that have replicas of them and report that they are available.
// Each of tables is a list of ranges as for [Direct.Locate], such as those of one partition. Each key of a list is in
// exactly one share. The shares are ordered by store ID, and a store without pieces has none.
//
// A replica that PD reports as pending or down is used only if its region has no other. Among the rest, stores with the
// labels of PreferStores come first. Compute nodes have no replicas and get no shares; Admin.Stores lists them.
//
// Assign sends IsAlive to each candidate, and waits up to two seconds for the responses. A store that is known to be
// unreachable is asked only if a region has no other replica. If a region has no available replica even according to
// PD's current data, Assign fails with ErrUnavailable.
func (d *Direct) Assign(ctx context.Context, tables ...[]app.KeyRange) (shares []Share, err error) {
	const op = "assign"
	err = d.access.Observe(ctx, op, func(ctx context.Context) error {
		for _, ranges := range tables {
			if err := d.checkRanges(ctx, op, ranges); err != nil {
				return err
			}
		}
		assigned, missing, err := d.assign(ctx, op, tables, false)
		if err == nil && len(missing) > 0 {
			if err = d.Forget(ctx, missing...); err == nil {
				assigned, missing, err = d.assign(ctx, op, tables, true)
			}
		}
		switch {
		case err != nil:
			return err
		case len(missing) > 0:
			text := fmt.Sprintf("region %d has no TiFlash replica that is available", missing[0].ID)
			return &app.Error{Code: app.ErrUnavailable, Op: op, Outcome: app.NotApplied, Text: text}
		}
		shares = assigned
		return nil
	})
	return shares, err
}

// assign divides the cached regions. missing lists the regions that no store can take. With all, even the
// stores that have failed their probes are asked.
func (d *Direct) assign(
	ctx context.Context, op string, tables [][]app.KeyRange, all bool,
) (shares []Share, missing []app.Region, err error) {
	var pieces []*Piece
	var regions []*app.Region
	var tableOf []int
	for i, ranges := range tables {
		err := d.locate(ctx, op, direct.LocateSpec{Ranges: ranges, Review: true}, func(p Piece) bool {
			pieces, regions, tableOf = append(pieces, &p), append(regions, &p.Region), append(tableOf, i)
			return true
		})
		if err != nil {
			return nil, nil, err
		}
	}
	stores, err := d.survey(ctx, op, direct.Learners(regions), all)
	if err != nil {
		return nil, nil, err
	}
	var labels []ports.Label
	if r := d.access.ReadOptions().Attributes.Replicas; r != nil {
		labels = r.Labels
	}
	shares = make([]Share, len(stores))
	for i, chosen := range direct.Divide(regions, stores, labels) {
		if chosen < 0 {
			missing = append(missing, *regions[i])
			continue
		}
		s := &shares[chosen]
		if s.Pieces == nil {
			*s = Share{Store: stores[chosen], Pieces: make([][]Piece, len(tables))}
			s.Store.Labels = slices.Clone(s.Store.Labels)
		}
		s.Pieces[tableOf[i]] = append(s.Pieces[tableOf[i]], *pieces[i])
	}
	return slices.DeleteFunc(shares, func(s Share) bool { return s.Pieces == nil }), missing, nil
}

// survey returns those of the stores that are TiFlash and available.
func (d *Direct) survey(ctx context.Context, op string, ids []ports.StoreID, all bool) ([]app.Store, error) {
	o := poolOf[direct.Survey](d.access, d.mode).Op()
	defer o.Release()
	o.Machine.Init(ids, all, d.access.Deadline(ctx))
	if err := d.readError(ctx, op, o.Run(ctx), o.Machine.Failure()); err != nil {
		return nil, err
	}
	return o.Machine.Alive(), nil
}
