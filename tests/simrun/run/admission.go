package run

import (
	"context"
	"errors"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// usesAdmission reports whether the clients have a randomAdmission. Only runs in which steps may fail do.
func (r *simulation) usesAdmission() bool {
	return r.report.Seed%11 == 10 && r.profile.stepTimeout == 0
}

// randomAdmission is an [app.AdmitHook] that refuses, delays and tags requests at random until the cluster is healed.
type randomAdmission struct{ run *simulation }

var errRandomRefusal = errors.New("refused at random")

// Admit implements [app.AdmitHook].
func (a randomAdmission) Admit(_ context.Context, request app.RequestStart, key []byte) ([]byte, error) {
	r, verb := a.run, request.Verb
	if verb.Upkeep() || verb == ports.VerbCommit || request.Cleanup {
		r.failf("a %s request was offered for admission", verb.Command().Name)
	}
	if r.healed != 0 || len(r.users) == 0 { // the setup is not disturbed either
		return nil, nil
	}
	choose := func(n int) int { return r.world.Choose(sim.SiteWorkload, n) }
	how := choose(32)
	if how >= 28 {
		r.world.Current().Sleep(100 * time.Microsecond << choose(14)) // up to 0.8 s, beyond many deadlines
	}
	if how == 27 || how == 28 {
		r.observer.markIf(MarkRefused, true)
		return nil, errRandomRefusal
	}
	return key[:min(len(key), how%4)], nil
}
