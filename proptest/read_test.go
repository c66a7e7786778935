package proptest

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
)

// reader has the read methods that transactions, snapshots and raw views share.
type reader interface {
	Get(ctx context.Context, key []byte) ([]byte, error)
	BatchGet(ctx context.Context, keys [][]byte) (app.Pairs, error)
	Scan(ctx context.Context, opts ...app.ScanOption) iter.Seq2[app.KV, error]
	Iterator(ctx context.Context, opts ...app.ScanOption) *app.Iterator
}

// read executes the read of a step. During a scan it calls each for every pair.
func read(ctx context.Context, from reader, r *result, each func(app.KV) error) {
	switch s := &r.step; s.verb {
	case "get":
		var value []byte
		if value, r.err = from.Get(ctx, []byte(s.args[0])); r.err == nil {
			r.pairs = []app.KV{takePair(app.KV{Key: []byte(s.args[0]), Value: value})}
		}
	case "batch-get":
		r.pairs, r.err = from.BatchGet(ctx, bytesOf(s.args))
		for i := range r.pairs {
			r.pairs[i] = takePair(r.pairs[i])
		}
	case "scan":
		for kv, err := range s.pairs(ctx, from) {
			if r.err = err; err != nil {
				return
			}
			kv = takePair(kv)
			r.pairs = append(r.pairs, kv)
			if r.err = each(kv); r.err != nil {
				return
			}
		}
	default:
		r.err = fmt.Errorf("no verb %q", s.verb)
	}
}

// takePair copies a pair and overwrites the original's memory, as the application that owns it may do.
func takePair(kv app.KV) app.KV {
	own := kv
	own.Key, own.Value = bytes.Clone(kv.Key), bytes.Clone(kv.Value)
	for _, returned := range [][]byte{kv.Key, kv.Value} {
		for i := range returned {
			returned[i] = '#'
		}
	}
	return own
}

// pairs runs the step's scan, with Scan or with an Iterator.
func (s *step) pairs(ctx context.Context, from reader) iter.Seq2[app.KV, error] {
	if !s.has("iterator") {
		return from.Scan(ctx, s.scanOptions()...)
	}
	return func(yield func(app.KV, error) bool) {
		it := from.Iterator(ctx, s.scanOptions()...)
		for it.Next() {
			if !yield(app.KV{Key: it.Key(), Value: it.Value()}, nil) {
				_ = it.Close()
				return
			}
		}
		if err := it.Err(); err != nil {
			yield(app.KV{}, err)
		}
	}
}

func (s *step) scanOptions() []app.ScanOption {
	var opts []app.ScanOption
	switch {
	case s.has("prefix"):
		opts = append(opts, app.Prefix([]byte(s.args[0])))
	case len(s.args) == 2:
		opts = append(opts, app.Range([]byte(s.args[0]), []byte(s.args[1])))
	}
	for i, b := range s.narrow { // the first bound precedes the range option; the others follow it
		option := map[string]func([]byte) app.ScanOption{"from": app.From, "after": app.After, "before": app.Before}[b.name]
		opts = slices.Insert(opts, min(i, 1)*len(opts), option([]byte(b.key)))
	}
	if s.limit > 0 {
		opts = append(opts, app.Limit(s.limit))
	}
	if s.has("reverse") {
		opts = append(opts, app.Reverse())
	}
	if s.has("keys-only") {
		opts = append(opts, app.KeysOnly())
	}
	return opts
}

// bounds returns the range of a step; an empty end is open.
func (s *step) bounds() (start, end string) {
	switch {
	case s.has("prefix"):
		return s.args[0], string(key.PrefixEnd([]byte(s.args[0])))
	case len(s.args) == 2:
		return s.args[0], s.args[1]
	}
	return "", ""
}

func (s *step) keyRange() app.KeyRange {
	start, end := s.bounds()
	return app.KeyRange{Start: []byte(start), End: []byte(end)}
}

// invalidRange reports whether the step's range ends before it starts, or is that of a deletion without bounds.
func (s *step) invalidRange() bool {
	start, end := s.bounds()
	return end != "" && start > end || s.verb == "delete-range" && start == "" && end == ""
}

// narrowed returns the step's range after the options from, after and before are applied.
func (s *step) narrowed() (start, end string) {
	start, end = s.bounds()
	for _, b := range s.narrow {
		switch {
		case b.key == "":
		case b.name == "from":
			start = max(start, b.key)
		case b.name == "after":
			start = max(start, b.key+"\x00")
		case end == "" || b.key < end:
			end = b.key
		}
	}
	return start, end
}

func (s *step) covers(k string) bool {
	start, end := s.narrowed()
	return k >= start && (k < end || end == "")
}

func bytesOf(keys []string) [][]byte {
	var list [][]byte
	for _, k := range keys {
		list = append(list, []byte(k))
	}
	return list
}
