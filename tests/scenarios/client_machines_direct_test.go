package scenarios_test

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/query"
)

// directCalls is the [randomCall] that runs the state machines of requests of one's own.
func directCalls(ctx context.Context, db *tikvx.Client, keys [][]byte) error {
	d, ranges := query.NewDirect(db), []tikvx.KeyRange{{Start: keys[0], End: b("g")}}
	var errs []error
	for piece, err := range d.Locate(ctx, ranges) {
		if err != nil {
			return err
		}
		_, err = d.Call(ctx, piece.Region, query.Method{Name: sim.MethodEcho, Header: 1, Fault: 1}, keys[0])
		errs = append(errs, err, d.Forget(ctx, piece.Region))
	}
	_, assigned := d.Assign(ctx, ranges)
	start, err := db.Timestamp(ctx)
	if err == nil {
		_, err = d.Resolve(ctx, start, []tikvx.Lock{{Key: keys[0], Primary: keys[0], StartTS: start}})
	}
	return errors.Join(append(errs, assigned, err, loopError(d.Stream(ctx, 1, sim.MethodSpell, b("abc"))))...)
}
