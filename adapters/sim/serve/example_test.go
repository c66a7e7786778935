package serve_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/pingcap/kvproto/pkg/coprocessor"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/mpp"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/query"
)

// versionsOf is the example of package query for a request to a region.
func versionsOf(ctx context.Context, db *tikvx.Client, key []byte) (*kvrpcpb.MvccGetByKeyResponse, error) {
	d := query.NewDirect(db)
	method := query.Method{Name: "/tikvpb.Tikv/MvccGetByKey", Header: 1, Fault: 1, ReadOnly: true}
	request, err := (&kvrpcpb.MvccGetByKeyRequest{Key: append(d.Prefix(), key...)}).Marshal()
	if err != nil {
		return nil, err
	}
	for {
		var region tikvx.Region
		for piece, err := range d.Locate(ctx, []tikvx.KeyRange{{Start: key}}) {
			if err != nil {
				return nil, err
			}
			region = piece.Region
			break
		}
		encoded, err := d.Call(ctx, region, method, request)
		if errors.Is(err, query.ErrRegionChanged) {
			continue
		} else if err != nil {
			return nil, err
		}
		var response kvrpcpb.MvccGetByKeyResponse
		return &response, response.Unmarshal(encoded)
	}
}

func TestDirectCallsMethodsOfTiKVWithTheirMessages(t *testing.T) {
	db, c := openClient(t, sim.Config{})
	ctx, key := t.Context(), []byte("k")
	require.NoError(t, db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(key, []byte("v")) }))
	c.Do(func(w *sim.World) { require.True(t, w.Split([]byte("c"))) })
	response, err := versionsOf(ctx, db, key)
	require.NoError(t, err)
	require.Equal(t, "v", string(response.Info.Writes[0].ShortValue))
}

func TestPlansAreServedAsStreamsAndOnTiFlash(t *testing.T) {
	db, _ := openClient(t, sim.Config{TiFlash: 1})
	ctx := t.Context()
	require.NoError(t, db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) (err error) {
		for i := range 20 {
			err = errors.Join(err, tx.Put([]byte{'k', byte(i)}, []byte("v")))
		}
		return err
	}))
	s, err := db.Snapshot(ctx)
	require.NoError(t, err)
	plan := query.Plan{Kind: query.PlanDAG, Data: []byte(sim.PlanAscending)}
	for store, option := range map[tikvx.StoreID]query.PlanOption{1: query.Streamed(), 4: query.OnTiFlash()} {
		rows := 0
		for part, err := range query.Coprocess(ctx, s, plan, []tikvx.KeyRange{{}}, option) {
			require.NoError(t, err)
			require.Equal(t, store, part.Store)
			pairs, err := sim.PlanPairs(part.Data)
			require.NoError(t, err)
			rows += len(pairs)
		}
		require.Equal(t, 20, rows)
	}
}

func TestInstalledMethodsAreServed(t *testing.T) {
	db, c := openClient(t, sim.Config{})
	ctx, d := t.Context(), query.NewDirect(db)
	var old tikvx.Region
	for piece, err := range d.Locate(ctx, []tikvx.KeyRange{{}}) {
		require.NoError(t, err)
		old = piece.Region
	}
	method := query.Method{Name: "/test.Test/Region", Header: 3, Fault: 2}
	c.Do(func(w *sim.World) {
		w.InstallMethod(sim.Method{Name: method.Name, Header: 3, Fault: 2, Serve: func(i sim.Invocation) sim.Response {
			return sim.Response{Messages: [][]byte{append(i.Request, 0x20, byte(i.Region.ID))}}
		}})
	})
	byID, err := d.Region(ctx, old.ID)
	require.NoError(t, err)
	response, err := d.Call(ctx, byID, method, []byte{0x08, 7})
	require.NoError(t, err)
	require.Equal(t, []byte{0x08, 7, 0x20, byte(old.ID)}, response)
	c.Do(func(w *sim.World) { require.True(t, w.Split([]byte("c"))) })
	_, err = d.Call(ctx, old, method, nil)
	require.ErrorIs(t, err, query.ErrRegionChanged)
	_, err = d.CallStore(ctx, 1, "/test.Test/Nothing", nil)
	require.ErrorIs(t, err, tikvx.ErrUnsupported)
}

// runMPP is the example of package query for MPP. It runs one task on each store, and passes on the tasks' packets.
func runMPP(ctx context.Context, d *query.Direct, plan []byte, ts tikvx.Timestamp, ranges []tikvx.KeyRange,
	consume func(*mpp.MPPDataPacket),
) error {
	shares, err := d.Assign(ctx, ranges)
	if err != nil {
		return err
	}
	var tasks []*mpp.TaskMeta
	for i, share := range shares {
		task := &mpp.TaskMeta{StartTs: uint64(ts), TaskId: int64(i + 1), Address: share.Store.Address}
		tasks = append(tasks, task)
		cancel, _ := (&mpp.CancelTaskRequest{Meta: task}).Marshal()
		defer d.CallStore(context.WithoutCancel(ctx), share.Store.ID, "/tikvpb.Tikv/CancelMPPTask", cancel)
		if err := dispatch(ctx, d, share, &mpp.DispatchTaskRequest{Meta: task, EncodedPlan: plan}); err != nil {
			return err
		}
	}
	for i, share := range shares {
		receiver := &mpp.TaskMeta{StartTs: uint64(ts), TaskId: -1}
		request, _ := (&mpp.EstablishMPPConnectionRequest{SenderMeta: tasks[i], ReceiverMeta: receiver}).Marshal()
		for encoded, err := range d.Stream(ctx, share.Store.ID, "/tikvpb.Tikv/EstablishMPPConnection", request) {
			var packet mpp.MPPDataPacket
			if err = errors.Join(err, packet.Unmarshal(encoded)); err != nil {
				return err
			}
			if packet.Error != nil { // the task has failed, so the result is incomplete
				return errors.New(packet.Error.Msg)
			}
			consume(&packet)
		}
	}
	return nil
}

// dispatch sends a task with the regions of a share. It forgets the regions that the store reports as stale.
func dispatch(ctx context.Context, d *query.Direct, share query.Share, task *mpp.DispatchTaskRequest) error {
	regions := map[uint64]tikvx.Region{}
	for _, piece := range share.Pieces[0] {
		r := piece.Region
		info := &coprocessor.RegionInfo{
			RegionId: uint64(r.ID), RegionEpoch: &metapb.RegionEpoch{ConfVer: r.Epoch.ConfVer, Version: r.Epoch.Version},
		}
		for _, part := range piece.Ranges {
			info.Ranges = append(info.Ranges, &coprocessor.KeyRange{Start: part.Start, End: part.End})
		}
		task.Regions, regions[info.RegionId] = append(task.Regions, info), r
	}
	request, _ := task.Marshal()
	encoded, err := d.CallStore(ctx, share.Store.ID, "/tikvpb.Tikv/DispatchMPPTask", request)
	var response mpp.DispatchTaskResponse
	if err = errors.Join(err, response.Unmarshal(encoded)); err != nil {
		return err
	}
	for _, stale := range response.RetryRegions {
		err = errors.Join(err, d.Forget(ctx, regions[stale.Id]))
	}
	if response.Error != nil {
		return errors.New(response.Error.Msg)
	}
	return err
}

// installMPP gives the stores a toy MPP, whose packets name the ranges of the task. It returns the tasks by store.
func installMPP(w *sim.World) map[tikvx.StoreID]*mpp.DispatchTaskRequest {
	tasks := map[tikvx.StoreID]*mpp.DispatchTaskRequest{}
	w.InstallMethod(sim.Method{Name: "/tikvpb.Tikv/DispatchMPPTask", Serve: func(i sim.Invocation) sim.Response {
		tasks[i.Store] = new(mpp.DispatchTaskRequest)
		return sim.Response{Messages: [][]byte{nil}, Err: tasks[i.Store].Unmarshal(i.Request)}
	}})
	w.InstallMethod(sim.Method{Name: "/tikvpb.Tikv/CancelMPPTask", Serve: func(i sim.Invocation) sim.Response {
		delete(tasks, i.Store)
		return sim.Response{Messages: [][]byte{nil}}
	}})
	const establish = "/tikvpb.Tikv/EstablishMPPConnection"
	w.InstallMethod(sim.Method{Name: establish, Serve: func(i sim.Invocation) (r sim.Response) {
		for _, region := range tasks[i.Store].Regions {
			text := fmt.Appendf(nil, "%d: %s-%s", i.Store, region.Ranges[0].Start, region.Ranges[0].End)
			packet, _ := (&mpp.MPPDataPacket{Data: text}).Marshal()
			r.Messages = append(r.Messages, packet)
		}
		return r
	}})
	return tasks
}

func TestMPPQueryReadsEachRangeOnceAndIsCancelledAfterItsContextEnds(t *testing.T) {
	db, c := openClient(t, sim.Config{TiFlash: 2, Splits: [][]byte{[]byte("g"), []byte("p")}})
	var tasks map[tikvx.StoreID]*mpp.DispatchTaskRequest
	c.Do(func(w *sim.World) { tasks = installMPP(w) })
	d, ranges := query.NewDirect(db), []tikvx.KeyRange{{Start: []byte("a"), End: []byte("z")}}
	var got []string
	require.NoError(t, runMPP(t.Context(), d, nil, 1, ranges, func(p *mpp.MPPDataPacket) {
		got = append(got, string(p.Data))
	}))
	require.Equal(t, []string{"4: a-g", "4: p-z", "5: g-p"}, got)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	require.ErrorIs(t, runMPP(ctx, d, nil, 1, ranges, func(*mpp.MPPDataPacket) { cancel() }), tikvx.ErrCancelled)
	c.Do(func(*sim.World) { require.Empty(t, tasks) })
}

func TestMPPQueryFailsWithItsTask(t *testing.T) {
	db, c := openClient(t, sim.Config{TiFlash: 1})
	packet, err := (&mpp.MPPDataPacket{Error: &mpp.Error{Msg: "out of memory"}}).Marshal()
	require.NoError(t, err)
	c.Do(func(w *sim.World) {
		installMPP(w)
		w.InstallMethod(sim.Method{Name: "/tikvpb.Tikv/EstablishMPPConnection", Serve: func(sim.Invocation) sim.Response {
			return sim.Response{Messages: [][]byte{packet}}
		}})
	})
	err = runMPP(t.Context(), query.NewDirect(db), nil, 1, []tikvx.KeyRange{{}}, func(*mpp.MPPDataPacket) {})
	require.EqualError(t, err, "out of memory")
}
