package app

import (
	"cmp"
	"context"

	"github.com/tikvx/tikvx/core/raw"
	"github.com/tikvx/tikvx/ports"
)

// Swap is the result of a compare-and-swap.
type Swap struct {
	// Swapped reports whether the comparison succeeded and the write took effect.
	Swapped bool
	// Previous is the value that the key had before the call, nil when it was absent.
	Previous []byte
}

// CompareAndSwap sets a key if its current value equals old. An empty old matches an empty value, not a missing key.
// The view must be [Atomic].
//
// A request whose response was lost is not retried, since the retry could compare against the first attempt's write.
// The call then fails with [ErrUnavailable] and the outcome [Unknown].
func (r *Raw) CompareAndSwap(ctx context.Context, key, old, value []byte, opts ...PutOption) (Swap, error) {
	return r.swap(ctx, "raw compare and swap", key, raw.Swap{Previous: old, Value: value}, opts)
}

// PutIfAbsent sets a key if it does not exist. In other respects it behaves like [Raw.CompareAndSwap].
func (r *Raw) PutIfAbsent(ctx context.Context, key, value []byte, opts ...PutOption) (Swap, error) {
	return r.swap(ctx, "raw put if absent", key, raw.Swap{PreviousAbsent: true, Value: value}, opts)
}

// CompareAndDelete removes a key if its current value equals old. In other respects it behaves like
// [Raw.CompareAndSwap]. It fails with [ErrUnsupported] before TiKV 9.0.
func (r *Raw) CompareAndDelete(ctx context.Context, key, old []byte) (Swap, error) {
	return r.swap(ctx, "raw compare and delete", key, raw.Swap{Previous: old, Delete: true}, nil)
}

func (r *Raw) swap(
	ctx context.Context, op string, key []byte, s raw.Swap, opts []PutOption,
) (_ Swap, err error) {
	defer r.client.observe(&ctx, &err, op, 1, r.settings.cost).end(&err)
	if err := r.checkKeyCall(ctx, op, key); err != nil {
		return Swap{}, err
	}
	if !r.settings.options.ForCAS {
		return Swap{}, misuse(op, "view", "not atomic")
	}
	err = cmp.Or(r.client.checkValue(op, s.Previous), r.client.checkValue(op, s.Value))
	if err != nil {
		return Swap{}, err
	}
	if s.TTL, err = putTTL(op, opts); err != nil {
		return Swap{}, err
	}
	needs := r.features(s.TTL, ports.FeatureRawLife)
	if s.Delete {
		needs |= ports.FeatureRawCompareAndDelete
	}
	if err := r.admitWrite(ctx, op, needs); err != nil {
		return Swap{}, err
	}
	o := poolsOf(r.client).rawPoints.Op()
	o.Machine.InitSwap(key, s, r.settings.options, r.client.deadline(ctx))
	runErr := o.Run(ctx)
	err = pointError(ctx, op, runErr, &o.Machine)
	result := Swap{Swapped: o.Machine.Swapped()}
	if value, found := o.Machine.Value(); found {
		result.Previous = nonNil(value)
	}
	o.Release()
	if err != nil {
		return Swap{}, err
	}
	return result, nil
}
