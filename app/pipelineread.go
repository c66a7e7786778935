package app

import (
	"bytes"
	"context"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// get returns the value of a key that is not in the buffer.
func (p *pipeline) get(ctx context.Context, op string, key []byte) ([]byte, error) {
	own, rest, err := p.read(ctx, op, [][]byte{key})
	switch {
	case err != nil:
		return nil, err
	case len(rest) == 0:
		return own.Get(key)
	}
	return p.txn.snapshot.get(ctx, op, key)
}

// read looks for sorted keys among those that were given to the machine. It returns those that have a value there, and
// those that are not there.
func (p *pipeline) read(ctx context.Context, op string, keys [][]byte) (own Pairs, rest [][]byte, err error) {
	if err := p.doomed(op); err != nil {
		return nil, nil, err
	}
	p.mu.Lock()
	flying, extent, flushed := p.flying, p.extent, p.flushed > 0
	p.mu.Unlock()
	if flying == nil && !flushed {
		return nil, keys, nil
	}
	var asked [][]byte
	for _, k := range keys {
		value, state := []byte(nil), buffer.Absent
		if flying != nil {
			value, state = flying.Get(k)
		}
		switch {
		case state == buffer.Present:
			own = append(own, KV{Key: k, Value: bytes.Clone(value)})
		case state == buffer.Deleted:
		case flushed && extent.Range.Contains(k):
			asked = append(asked, k)
		default:
			rest = append(rest, k)
		}
	}
	if len(asked) == 0 {
		return own, rest, nil
	}
	found, missing, err := p.readFlushed(ctx, op, asked)
	if err != nil {
		return nil, nil, err
	}
	return mergePairs(own, found), mergeKeys(rest, missing), nil
}

// readFlushed asks the stores for keys that the transaction may have flushed.
func (p *pipeline) readFlushed(ctx context.Context, op string, keys [][]byte) (own Pairs, rest [][]byte, err error) {
	pairs, err := p.ask(ctx, op, keys)
	if err != nil {
		return nil, nil, err
	}
	if len(pairs) < len(keys) {
		if err := p.alive(ctx, op); err != nil {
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

// ask returns what the stores have of the transaction under sorted keys; the values of deleted ones are empty.
func (p *pipeline) ask(ctx context.Context, op string, keys [][]byte) ([]ports.KV, error) {
	t, c := p.txn, p.txn.snapshot.client
	o := poolsOf(c).flushed.Op()
	o.Machine.Init(keys, t.start, t.snapshot.options.attributes, c.deadline(ctx))
	run := o.Run(ctx)
	failure, pairs := *o.Machine.Failure(), o.Machine.Pairs()
	o.Release()
	if run != nil || failure.Failed() {
		return nil, failed(ctx, op, NotApplied, run, &failure)
	}
	return pairs, nil
}

// eachFlushed calls fn for each key of a range to which a flush has given a value. The client does not remember these
// keys, and a scan skips them, so they are found by their locks. The caller has entered the gate as a writer.
func (p *pipeline) eachFlushed(ctx context.Context, op string, r KeyRange, fn func(key []byte) error) error {
	t, c := p.txn, p.txn.snapshot.client
	if !p.begun() {
		return nil
	}
	err := p.awaitFlush(ctx, op, p.flushDeadline(ctx))
	p.mu.Lock()
	extent := p.extent
	p.mu.Unlock()
	if err != nil || !extent.Range.Overlaps(r) {
		return err
	}
	c.Admin().scanLocks(ctx, op, r, t.start, func(l Lock, failure error) bool {
		err = failure
		if err == nil && l.StartTS == t.start && l.Kind == ports.KindPut {
			err = fn(l.Key)
		}
		return err == nil
	})
	return err
}

// alive returns an error if others have rolled the transaction back, as they may when its primary was not renewed in
// time, or with [Client.AbortTxn]. They remove its other locks after that: a key that was not found before may have
// been written all the same.
func (p *pipeline) alive(ctx context.Context, op string) error {
	p.mu.Lock()
	primary := p.extent.Primary
	p.mu.Unlock()
	if primary == nil {
		return p.doomed(op)
	}
	found, err := p.ask(ctx, op, [][]byte{primary})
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
	return p.doomed(op)
}

// mergeKeys merges sorted lists without common keys.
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
