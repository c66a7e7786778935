package simtest

import (
	"context"
	"errors"
	"strings"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// OpenClient implements tikvx.Open. It ignores the options for connections.
func (e *environment) OpenClient(ctx context.Context, opts []app.ClientOption) (*app.Client, error) {
	w := e.w
	w.enterOrStop()
	endpoint := w.sim.Client(e.Name())
	db, err := w.openWith(endpoint, endpoint, opts, func(p app.Ports, opts ...app.ClientOption) (*app.Client, error) {
		return app.Open(ctx, func(ctx context.Context, _ app.Connection) (app.Ports, error) { return p, ctx.Err() }, opts...)
	})
	var failure *app.Error
	if errors.As(err, &failure) && strings.HasPrefix(failure.Text, "PD has no keyspace") {
		w.fail("check", "%s: %s; list it in sim.Config.Keyspaces", e.Name(), failure.Text)
		w.FailNow()
	}
	if err == nil {
		w.requireResourceGroup(e.Name(), app.AccessOf(db.SnapshotAt(0)).ReadOptions().Attributes.ResourceGroup)
	}
	return db, err
}

// requireResourceGroup fails the run if PD lacks a client's resource group. A server would only fail each request,
// which a test under faults accepts.
func (w *World) requireResourceGroup(machine, group string) {
	if group == "" {
		return
	}
	reply := w.faults.network.PD.Administer(&ports.AdminRequest{Kind: ports.AdminResourceGroup, Name: group})
	if reply.Refusal == ports.AdminRefusedNoGroup {
		w.fail("check", "%s: PD has no resource group %q; create it with SetResourceGroup in World.Do", machine, group)
		w.FailNow()
	}
}
