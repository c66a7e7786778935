package app

import (
	"bytes"
	"context"
	"iter"
)

// Coprocessor runs a TiKV coprocessor plug-in on the raw keys of a range, one region at a time, and yields its response
// for each region. version is a version requirement such as "^1.2", or "*" for any. Each run receives data. TiKV loads
// plug-ins from its coprocessor-v2.coprocessor-plugin-directory.
//
// A plug-in may write, so it is never retried in a region where it may have run. An error's outcome is [Unknown] if the
// plug-in's response was lost or was an error, or if the plug-in has already run in an earlier region. An error ends
// the loop. The default timeout applies to each region separately.
func (r *Raw) Coprocessor(
	ctx context.Context, plugin, version string, rng KeyRange, data []byte,
) iter.Seq2[[]byte, error] {
	const op = "raw coprocessor"
	return observeSeq(r.client, ctx, op, r.settings.cost, func(ctx context.Context, yield func([]byte, error) bool) {
		if err := r.checkPlugin(ctx, op, plugin, version, rng); err != nil {
			yield(nil, err)
			return
		}
		rest := KeyRange{Start: bytes.Clone(rng.Start), End: bytes.Clone(rng.End)}
		data := bytes.Clone(data)
		ran := false
		for more := !rest.Empty(); more; {
			o := poolsOf(r.client).plugins.Op()
			o.Machine.Init(rest, plugin, version, data, r.settings.options, r.client.deadline(ctx))
			runErr := o.Run(ctx)
			var err error
			if f := o.Machine.Failure(); runErr != nil || f.Failed() {
				outcome := Unknown
				if runErr == nil && !ran {
					outcome = rawOutcome(o.Machine.Outcome())
				}
				err = opError(ctx, op, outcome, runErr, f)
			}
			ran = true
			response := o.Machine.Answer()
			left, hasMore := o.Machine.Next()
			rest, more = KeyRange{Start: bytes.Clone(left.Start), End: rest.End}, hasMore
			o.Release()
			if !yield(response, err) || err != nil {
				return
			}
		}
	})
}

func (r *Raw) checkPlugin(ctx context.Context, op, plugin, version string, rng KeyRange) error {
	if err := r.checkCall(ctx, op); err != nil {
		return err
	}
	switch {
	case plugin == "":
		return misuse(op, "plug-in", "no name")
	case version == "":
		return misuse(op, "version", `none; "*" is any`)
	case r.settings.options.CF != "":
		return misuse(op, "ColumnFamily", "not available for plug-ins")
	case len(rng.End) > 0 && bytes.Compare(rng.Start, rng.End) > 0:
		return misuse(op, "range", "end before start")
	}
	return nil
}
