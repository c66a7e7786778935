package app

import (
	"bytes"
	"context"
	"iter"
)

// Coprocessor runs a plug-in of the stores on the raw keys of a range, in one region after the other, and yields what
// it returns in each. version is a requirement such as "^1.2"; "*" is any. Data is given to each run. TiKV loads
// plug-ins from the directory that its setting coprocessor-v2.coprocessor-plugin-directory names.
//
// A plug-in may write. It is not run again in a region in which it may have run: if its answer is lost or an error, and
// also if it has run in an earlier region, the outcome of the error is [Unknown]. An error is the last thing that is
// yielded. Each region has the time of a call.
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
			run := o.Run(ctx)
			var err error
			if f := o.Machine.Failure(); run != nil || f.Failed() {
				outcome := Unknown
				if run == nil && !ran {
					outcome = rawOutcome(o.Machine.Outcome())
				}
				err = failed(ctx, op, outcome, run, f)
			}
			ran = true
			answer := o.Machine.Answer()
			left, goesOn := o.Machine.Next()
			rest, more = KeyRange{Start: bytes.Clone(left.Start), End: rest.End}, goesOn
			o.Release()
			if !yield(answer, err) || err != nil {
				return
			}
		}
	})
}

func (r *Raw) checkPlugin(ctx context.Context, op, plugin, version string, rng KeyRange) error {
	if err := r.enter(ctx, op); err != nil {
		return err
	}
	switch {
	case plugin == "":
		return misuse(op, "plug-in", "no name")
	case version == "":
		return misuse(op, "version", `none; "*" is any`)
	case r.settings.options.CF != "":
		return misuse(op, "ColumnFamily", "plug-ins choose themselves what they read")
	case len(rng.End) > 0 && bytes.Compare(rng.Start, rng.End) > 0:
		return misuse(op, "range", "end before start")
	}
	return nil
}
