package client_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// A store reports a missing protocol version as ServerIsBusy, but no retry can succeed.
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
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy, Text: "txn_protocol_incompatible: details"})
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
