package embed_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// The answer to the creation of a keyspace is lost, and the client asks again: the keyspace exists then, because this
// call has made it.
func TestKeyspaceWhoseCreationWasNotAnswered(t *testing.T) {
	alone(t, sim.Config{Chooser: sim.Boring{}}, func(ctx context.Context, other *app.Client, _ *sim.Task, w *sim.World) {
		lost := 0
		onAdminReply(w, func(x *sim.PDExchange, _ *ports.AdminReply) {
			if x.Admin.Kind == ports.AdminCreateKeyspace && lost == 0 {
				lost++
				x.Fail(ports.CauseConnection)
			}
		})
		db, _, err := embed.Tasks(w, "admin", 1)
		require.NoError(t, err)
		_, err = db.Admin().CreateKeyspace(ctx, "mine")
		require.Equal(t, 1, lost)
		list, failure := other.Admin().Keyspaces(ctx)
		require.NoError(t, failure)
		require.Equal(t, "mine", list[len(list)-1].Name, "it was made")
		if err != nil && app.OutcomeOf(err) == app.NotApplied {
			t.Errorf("the keyspace was made by this call, which is %v: %v", app.OutcomeOf(err), err)
		}
		require.NoError(t, db.Close(ctx))
	})
}
