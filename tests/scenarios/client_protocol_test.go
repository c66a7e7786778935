package scenarios_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// No retry can succeed at a store that does not admit the client's protocol version.
func TestRejectedProtocolVersionIsUnsupported(t *testing.T) {
	for verb, call := range map[ports.Verb]func(context.Context, *app.Client) error{
		ports.VerbGet:      func(ctx context.Context, db *app.Client) error { return errorOf(db.Get(ctx, b("k"))) },
		ports.VerbPrewrite: func(ctx context.Context, db *app.Client) error { return put(ctx, db, "k", "v") },
		ports.VerbPessimisticLock: func(ctx context.Context, db *app.Client) error {
			return errorOf(beginAndLock(ctx, db, "k"))
		},
		ports.VerbScanLock: func(ctx context.Context, db *app.Client) error {
			return errorOf(db.Admin().DeleteRange(ctx, app.AllKeys()))
		},
	} {
		c := newCluster(t)
		intercept(c.w, "client", verb, func(x *sim.Exchange) {
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultIncompatibleRequest})
		})
		var err error
		c.do(func(ctx context.Context) { err = call(ctx, c.db) })
		require.ErrorIs(t, err, app.ErrUnsupported, verb)
		require.ErrorContains(t, err, "protocol version")
		require.False(t, app.Retryable(err), verb)
		require.Equal(t, app.NotApplied, app.OutcomeOf(err), verb)
		require.Equal(t, 1, c.seen.count(verb), verb)
	}
}

// The rejected attempt has no effect, but an earlier one whose response was lost may have committed the transaction.
func TestRejectedProtocolVersionKeepsAnUnknownOutcome(t *testing.T) {
	for name, x := range map[string]struct {
		verb   ports.Verb
		bounds []string
		opts   []app.TxnOption
	}{
		"one phase":    {ports.VerbPrewrite, nil, nil},
		"async commit": {ports.VerbPrewrite, []string{"m"}, nil},
		"two phases":   {ports.VerbCommit, nil, []app.TxnOption{app.TwoPhaseOnly()}},
	} {
		c, requests := newCluster(t, x.bounds...), 0
		db, _ := c.client("writer", app.FastCommits())
		intercept(c.w, "writer", x.verb, func(x *sim.Exchange) {
			if p, ok := x.Request.(*ports.PrewriteRequest); ok && string(p.Mutations[0].Key) == "z" {
				return
			}
			if requests++; requests == 1 {
				x.OnReply(func(ports.Reply) { x.Fail(ports.CauseConnection) })
				return
			}
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultIncompatibleRequest})
		})
		var err error
		c.do(func(ctx context.Context) {
			err = db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return putPairs(tx, "a=1", "z=1") }, x.opts...)
		})
		require.Greater(t, requests, 1, name)
		require.NotEqual(t, app.NotApplied, app.OutcomeOf(err), name)
		require.Equal(t, "a=1 z=1", c.get("a", "z"), name)
	}
}
