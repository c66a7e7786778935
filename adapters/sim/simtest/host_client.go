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
	db, err := w.open(endpoint, endpoint, opts, func(p app.Ports, opts ...app.ClientOption) (*app.Client, error) {
		return app.Open(ctx, func(ctx context.Context, _ app.Connection) (app.Ports, error) { return p, ctx.Err() }, opts...)
	})
	var failure *app.Error
	if errors.As(err, &failure) && strings.HasPrefix(failure.Text, "PD has no keyspace") {
		problem, _, _ := strings.Cut(failure.Text, ";")
		w.fail("check", "%s: %s; list it in sim.Config.Keyspaces", e.Name(), problem)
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

// requireOwnClients fails the run if a killed start is in a call of the test's client. That call never ends, so its
// locks would stay alive, and the client could not be closed.
func (s *start) requireOwnClients() {
	w := s.w
	for _, a := range w.sched.all() {
		for c := a.call; c != nil && a.process == s.process && len(w.failures) == 0; c = c.outer {
			if !c.client.process.isStart() {
				w.failAt(s.host.started, "check",
					"%s is killed in a call of a client that it has not opened; call tikvx.Open in its main function", s.Name())
				w.aborted = true
			}
		}
	}
}
