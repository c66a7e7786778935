package app

import (
	"bytes"
	"context"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// get reads a key that is not in the write buffer: from the flushed writes if they contain it, otherwise from the
// snapshot.
func (p *flusher) get(ctx context.Context, op string, key []byte) ([]byte, error) {
	own, rest, err := p.lookup(ctx, op, [][]byte{key})
	switch {
	case err != nil:
		return nil, err
	case len(rest) == 0:
		return own.Get(key)
	}
	return p.txn.snapshot.get(ctx, op, key)
}

// lookup looks up sorted keys in the in-flight and flushed writes. own has the keys that the transaction has put, and
// rest the keys that it has not written. Keys that it has deleted are in neither.
func (p *flusher) lookup(ctx context.Context, op string, keys [][]byte) (own Pairs, rest [][]byte, err error) {
	if err := p.checkCommittable(op); err != nil {
		return nil, nil, err
	}
	p.mu.Lock()
	inFlight, extent, flushed := p.inFlight, p.extent, p.flushed > 0
	p.mu.Unlock()
	if inFlight == nil && !flushed {
		return nil, keys, nil
	}
	var maybeFlushed [][]byte
	for _, k := range keys {
		value, state := []byte(nil), buffer.Absent
		if inFlight != nil {
			value, state = inFlight.Get(k)
		}
		switch {
		case state == buffer.Present:
			own = append(own, KV{Key: k, Value: bytes.Clone(value)})
		case state == buffer.Deleted:
		case flushed && extent.Range.Contains(k):
			maybeFlushed = append(maybeFlushed, k)
		default:
			rest = append(rest, k)
		}
	}
	if len(maybeFlushed) == 0 {
		return own, rest, nil
	}
	found, missing, err := p.readFlushed(ctx, op, maybeFlushed)
	if err != nil {
		return nil, nil, err
	}
	return mergePairs(own, found), mergeKeys(rest, missing), nil
}

// readFlushed reads keys that the transaction may have flushed from the stores. Its results are the same as lookup's.
func (p *flusher) readFlushed(ctx context.Context, op string, keys [][]byte) (own Pairs, rest [][]byte, err error) {
	pairs, err := p.bufferBatchGet(ctx, op, keys)
	if err != nil {
		return nil, nil, err
	}
	if len(pairs) < len(keys) {
		if err := p.checkAlive(ctx, op); err != nil {
			return nil, nil, err
		}
	}
	for _, k := range keys {
		switch {
		case len(pairs) == 0 || !bytes.Equal(pairs[0].Key, k):
			rest = append(rest, k)
			continue
		case len(pairs[0].Value) > 0:
			own = append(own, KV{Key: k, Value: pairs[0].Value})
		}
		pairs = pairs[1:]
	}
	return own, rest, nil
}

// bufferBatchGet reads the transaction's flushed writes of sorted keys from the stores. A deleted key has an empty
// value.
func (p *flusher) bufferBatchGet(ctx context.Context, op string, keys [][]byte) ([]ports.KV, error) {
	t, c := p.txn, p.txn.snapshot.client
	o := poolsOf(c).flushedReads.Op()
	o.Machine.Init(keys, t.startTS, t.snapshot.options.attributes, c.deadline(ctx))
	runErr := o.Run(ctx)
	failure, pairs := *o.Machine.Failure(), o.Machine.Pairs()
	o.Release()
	if runErr != nil || failure.Failed() {
		return nil, failed(ctx, op, NotApplied, runErr, &failure)
	}
	return pairs, nil
}

// eachFlushed calls fn for each key of a range that a flush has put. The client does not remember these keys, and a
// scan skips them, so they are found by their locks. The caller has entered the guard as a writer.
func (p *flusher) eachFlushed(ctx context.Context, op string, r KeyRange, fn func(key []byte) error) error {
	t, c := p.txn, p.txn.snapshot.client
	if !p.hasStarted() {
		return nil
	}
	err := p.awaitFlush(ctx, op, p.flushDeadline(ctx))
	p.mu.Lock()
	extent := p.extent
	p.mu.Unlock()
	if err != nil || !extent.Range.Overlaps(r) {
		return err
	}
	c.Admin().scanLocks(ctx, op, r, t.startTS, func(l Lock, scanErr error) bool {
		err = scanErr
		if err == nil && l.StartTS == t.startTS && l.Kind == ports.KindPut {
			err = fn(l.Key)
		}
		return err == nil
	})
	return err
}

// checkAlive returns an error if another client has rolled the transaction back, after the primary's TTL expired or
// with [Client.AbortTxn]. The secondary locks are then removed too, so a key that a read did not find may have been
// flushed nevertheless.
func (p *flusher) checkAlive(ctx context.Context, op string) error {
	p.mu.Lock()
	primary := p.extent.Primary
	p.mu.Unlock()
	if primary == nil {
		return p.checkCommittable(op)
	}
	found, err := p.bufferBatchGet(ctx, op, [][]byte{primary})
	if err != nil {
		return err
	}
	if len(found) == 0 {
		p.mu.Lock()
		if !p.failure.Failed() {
			p.failure.Code = sm.FailTxnAborted
		}
		p.mu.Unlock()
	}
	return p.checkCommittable(op)
}

// mergeKeys merges two sorted lists that have no key in common.
func mergeKeys(a, b [][]byte) [][]byte {
	all := make([][]byte, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		first := &a
		if bytes.Compare(b[0], a[0]) < 0 {
			first = &b
		}
		all = append(all, (*first)[0])
		*first = (*first)[1:]
	}
	return append(append(all, a...), b...)
}
