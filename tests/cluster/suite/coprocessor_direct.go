package suite

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/debugpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/examples/pushdown/orders"
)

// message is a message of kvproto.
type message interface {
	Marshal() ([]byte, error)
	Unmarshal([]byte) error
}

func tikvMethod(name string) query.Method {
	return query.Method{Name: "/tikvpb.Tikv/" + name, Header: 1, Fault: 1, Repeatable: true}
}

// regionOf returns the region of a key, from the region cache if possible.
func regionOf(ctx context.Context, d *query.Direct, key []byte) (tikvx.Region, error) {
	for piece, err := range d.Locate(ctx, []tikvx.KeyRange{{Start: key}}) {
		return piece.Region, err
	}
	return tikvx.Region{}, errors.New("no region")
}

// call sends a request to the region of a key.
func call(ctx context.Context, d *query.Direct, key []byte, method string, request, response message) error {
	encoded, err := request.Marshal()
	for err == nil {
		var region tikvx.Region
		if region, err = regionOf(ctx, d, key); err != nil {
			break
		}
		result, err := d.Call(ctx, region, tikvMethod(method), encoded)
		if !errors.Is(err, query.ErrRegionChanged) {
			return errors.Join(err, response.Unmarshal(result))
		}
	}
	return err
}

// leaveLocks prewrites two rows in a new transaction, and returns its start_ts. The first row is the primary, which is
// committed if commit is true.
func (p *plans) leaveLocks(
	ctx context.Context, rows [2]orders.Order, ttl time.Duration, commit bool,
) (tikvx.Timestamp, error) {
	start, err := p.other.Timestamp(ctx)
	if err != nil {
		return 0, err
	}
	d := query.NewDirect(p.other)
	stored := func(o orders.Order) []byte { return append(d.Prefix(), p.table.Key(o.ID)...) }
	for _, o := range rows {
		var response kvrpcpb.PrewriteResponse
		err := call(ctx, d, p.table.Key(o.ID), "KvPrewrite", &kvrpcpb.PrewriteRequest{
			Mutations: []*kvrpcpb.Mutation{{Key: stored(o), Value: o.Value()}}, PrimaryLock: stored(rows[0]),
			StartVersion: uint64(start), MinCommitTs: uint64(start) + 1, LockTtl: uint64(ttl.Milliseconds()), TxnSize: 2,
		}, &response)
		if err != nil || len(response.Errors) > 0 {
			return 0, fmt.Errorf("prewrite: %v %v", err, response.Errors)
		}
	}
	if !commit {
		return start, nil
	}
	end, err := p.other.Timestamp(ctx)
	if err != nil {
		return 0, err
	}
	var response kvrpcpb.CommitResponse
	err = call(ctx, d, p.table.Key(rows[0].ID), "KvCommit", &kvrpcpb.CommitRequest{
		Keys: [][]byte{stored(rows[0])}, StartVersion: uint64(start), CommitVersion: uint64(end),
	}, &response)
	if err != nil || response.Error != nil {
		return 0, fmt.Errorf("commit: %v %v", err, response.Error)
	}
	return start, nil
}

// locks runs each query past the locks of an expired, a live and a committed transaction. The scan comes afterwards,
// because it would resolve them.
func (p *plans) locks(ctx context.Context) error {
	if err := p.newTable(ctx, 300, 600, 900); err != nil {
		return err
	}
	t, err := p.newTrial(ctx)
	if err != nil {
		return err
	}
	cached := paged.with(query.CacheResults(query.NewResultCache(1 << 20)))
	// The last two are a follower read and a stale read.
	list := []variant{plain, cached, cached, streamedDescending, byStore, pagedSum, streamed, pagedDescending}
	for i, v := range list {
		for j, txn := range []struct {
			ttl    time.Duration
			commit bool
		}{{time.Millisecond, false}, {time.Hour, false}, {time.Hour, true}} {
			first, second := t.want[200+3*i+j], t.want[700+3*i+j]
			first.Amount++
			second.Amount++
			if _, err := p.leaveLocks(ctx, [2]orders.Order{first, second}, txn.ttl, txn.commit); err != nil {
				return err
			}
			if txn.commit {
				t.want[200+3*i+j], t.want[700+3*i+j] = first, second
			}
		}
		var cost tikvx.Cost
		options := []tikvx.SnapshotOption{tikvx.ReportCost(&cost)}
		switch len(list) - i {
		case 2:
			options = append(options, tikvx.ReplicaRead(tikvx.Follower))
		case 1:
			options = append(options, tikvx.StaleRead())
		}
		if t.snap, err = p.db.Snapshot(ctx, options...); err != nil {
			return err
		}
		if err := p.tryEach(ctx, t, v); err != nil {
			return err
		}
		if cost.Locks == 0 {
			return fmt.Errorf("%s: met no lock: %+v", v.name, cost)
		}
	}
	return nil
}

// resolve reads a locked key with KvGet, resolves the lock, and reads again.
func (p *plans) resolve(ctx context.Context) error {
	d := query.NewDirect(p.db)
	for i, commit := range []bool{false, true} {
		rows := [2]orders.Order{{ID: 2000 + int64(i)}, {ID: -1 - int64(i), Amount: 1}}
		if _, err := p.leaveLocks(ctx, rows, time.Hour, commit); err != nil {
			return err
		}
		ts, err := p.db.Timestamp(ctx)
		if err != nil {
			return err
		}
		key := p.table.Key(rows[1].ID)
		request := &kvrpcpb.GetRequest{Context: &kvrpcpb.Context{}, Key: append(d.Prefix(), key...), Version: uint64(ts)}
		var blocked, response kvrpcpb.GetResponse
		if err := call(ctx, d, key, "KvGet", request, &blocked); err != nil || blocked.Error.GetLocked() == nil {
			return fmt.Errorf("a read of a locked key: %v %v", err, &blocked)
		}
		l, prefix := blocked.Error.Locked, len(d.Prefix())
		r, err := d.Resolve(ctx, ts, []tikvx.Lock{{
			Key: l.Key[prefix:], Primary: l.PrimaryLock[prefix:], StartTS: tikvx.Timestamp(l.LockVersion), TTL: l.LockTtl,
			TxnSize: l.TxnSize,
		}})
		if err != nil {
			return err
		}
		for _, id := range r.Resolved {
			request.Context.ResolvedLocks = append(request.Context.ResolvedLocks, uint64(id))
		}
		for _, id := range r.Committed {
			request.Context.CommittedLocks = append(request.Context.CommittedLocks, uint64(id))
		}
		err = call(ctx, d, key, "KvGet", request, &response)
		if err != nil || r.Wait != 0 || response.Error != nil || response.NotFound == commit {
			return fmt.Errorf("committed=%v: a read after %+v: %v %v", commit, r, err, &response)
		}
	}
	return nil
}

// direct sends requests to a region that moves and splits, and to a store.
func (p *plans) direct(ctx context.Context) error {
	d, key := query.NewDirect(p.db), p.table.Key(10)
	request := &kvrpcpb.MvccGetByKeyRequest{Key: append(d.Prefix(), key...)}
	var response kvrpcpb.MvccGetByKeyResponse
	if p.MoveLeaders != nil {
		if err := p.MoveLeaders(ctx); err != nil {
			return err
		}
	}
	if err := call(ctx, d, key, "MvccGetByKey", request, &response); err != nil || len(response.Info.GetWrites()) != 1 {
		return fmt.Errorf("the versions of a row: %v %v", err, &response)
	}
	region, err := regionOf(ctx, d, key)
	if err != nil {
		return err
	}
	encoded, err := request.Marshal()
	if err = errors.Join(err, p.split(ctx, 20)); err != nil {
		return err
	}
	_, changed := d.Call(ctx, region, tikvMethod("MvccGetByKey"), encoded)
	if region, err = regionOf(ctx, d, key); err != nil {
		return err
	}
	_, unknown := d.Call(ctx, region, tikvMethod("NoSuchMethod"), encoded)
	return errors.Join(expectError(changed, query.ErrRegionChanged), expectError(unknown, tikvx.ErrUnsupported),
		p.storeRequests(ctx, d, region), refusedMethods(ctx, d, region))
}

// storeRequests uses the debug service of a store that has a region.
func (p *plans) storeRequests(ctx context.Context, d *query.Direct, region tikvx.Region) error {
	store := region.Peers[0].Store
	var info debugpb.GetStoreInfoResponse
	encoded, err := d.CallStore(ctx, store, "/debugpb.Debug/GetStoreInfo", nil)
	if err = errors.Join(err, info.Unmarshal(encoded)); err != nil || info.StoreId != uint64(store) {
		return fmt.Errorf("store %d: %v %v", store, err, &info)
	}
	// The debug service has the keys of the storage engine, which begin with "z".
	const limit = 300
	request, err := (&debugpb.ScanMvccRequest{FromKey: []byte("z"), Limit: limit}).Marshal()
	if err != nil {
		return err
	}
	for _, leaveAt := range []int{limit + 1, 1} {
		n := 0
		for encoded, err := range d.Stream(ctx, store, "/debugpb.Debug/ScanMvcc", request) {
			var response debugpb.ScanMvccResponse
			if err = errors.Join(err, response.Unmarshal(encoded)); err != nil || len(response.Key) == 0 {
				return fmt.Errorf("message %d of a stream: %v %v", n, err, &response)
			}
			if n++; n == leaveAt {
				break
			}
		}
		if n != min(leaveAt, limit) {
			return fmt.Errorf("a stream of %d messages", n)
		}
	}
	return nil
}

// refusedMethods tries the methods at which TiKV panics. The client must send none of them.
func refusedMethods(ctx context.Context, d *query.Direct, region tikvx.Region) error {
	store := region.Peers[0].Store
	for _, name := range []string{
		"BatchCoprocessor", "DispatchMPPTask", "CancelMPPTask", "EstablishMPPConnection", "KvImport",
	} {
		method := tikvMethod(name)
		_, toRegion := d.Call(ctx, region, method, nil)
		_, toStore := d.CallStore(ctx, store, method.Name, nil)
		var asStream error
		for _, asStream = range d.Stream(ctx, store, method.Name, nil) {
			break
		}
		failures := []error{toRegion, toStore, asStream}
		if slices.ContainsFunc(failures, func(err error) bool { return !errors.Is(err, tikvx.ErrMisuse) }) {
			return fmt.Errorf("%s is not refused: %v", name, failures)
		}
	}
	return nil
}
