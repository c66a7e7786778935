package main

import (
	"fmt"
	"math"
	"time"

	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/util/codec"
)

func (t txnChecks) administration() {
	first := t.now()
	t.check("minimum timestamp", must(t.c.CurrentAllTSOKeyspaceGroupMinTs()) > first, "true")
	t.check("PD's clock", time.Since(oracle.GetTimeFromTS(first)).Abs() < time.Minute, "true")
	stores := must(t.c.GetPDClient().GetAllStores(t.ctx))
	t.check("stores", []any{len(stores), stores[0].Version != "", stores[0].StatusAddress != ""}, "[3 true true]")
	// The client passes these keys to PD without encoding them.
	keys := [][]byte{codec.EncodeBytes(nil, []byte("x")), codec.EncodeBytes(nil, []byte("y"))}
	split := must(t.c.GetPDClient().SplitAndScatterRegions(t.ctx, keys))
	t.check("split and scatter by PD", len(split.RegionsId), "2")
	t.check("the new region", string(must(t.c.GetPDClient().GetRegion(t.ctx, []byte("xx"))).Meta.StartKey), "x")
	t.check("the previous region", string(must(t.c.GetPDClient().GetPrevRegion(t.ctx, []byte("y"))).Meta.StartKey), "x")
	t.check("a split at a region's bound", len(must(t.c.SplitRegions(t.ctx, list("x"), false, nil))), "0")

	ok(t.write("w=1 x=2 y=3").Commit(t.ctx))
	t.check("regions of a deleted range", must(t.c.DeleteRange(t.ctx, []byte("x"), []byte("z"), 2)), "2")
	t.check("delete range", t.scan("w", ""), "w=1")
	ok(t.c.UnsafeDestroyRange(t.ctx, []byte("b"), []byte("z")))
	t.check("destroy range", t.scan("", ""), "a=async")
}

// garbageCollection checks that a service safe point holds GC back until it is deleted.
func (t txnChecks) garbageCollection() {
	held := t.now()
	safePoint := t.now()
	must(t.c.GetPDClient().UpdateServiceGCSafePoint(t.ctx, "reader", 3600, held))
	t.check("the least service safe point",
		must(t.c.GetPDClient().UpdateServiceGCSafePoint(t.ctx, "gc_worker", math.MaxInt64, safePoint)), fmt.Sprint(held))
	t.check("a service safe point below it",
		must(t.c.GetPDClient().UpdateServiceGCSafePoint(t.ctx, "late", 3600, held-1)), fmt.Sprint(held))
	must(t.c.GetPDClient().UpdateServiceGCSafePoint(t.ctx, "reader", 0, 0))
	must(t.c.GetPDClient().UpdateServiceGCSafePoint(t.ctx, "gc_worker", math.MaxInt64, safePoint))
	t.check("GC", must(t.c.GC(t.ctx, safePoint)), fmt.Sprint(safePoint))
	t.check("the keys after GC", t.scan("", ""), "a=async")
	ok(t.c.GetSafePointKV().Put(tikv.GcSavedSafePoint, fmt.Sprint(safePoint)))
	t.check("the saved safe point", must(t.c.GetSafePointKV().Get(tikv.GcSavedSafePoint)), fmt.Sprint(safePoint))
}
