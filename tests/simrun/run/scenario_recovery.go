package run

import (
	"context"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// Parameters of the recovery scenario. After an unsafe recovery, a restore or a restart of tikvx serve, regions with
// small versions replace those that a client has cached. The simulator's versions only grow, so the scenario first
// shows each region to the client as several pieces with large versions, and then stops doing so.
const (
	// Piece i of a region has the region's ID plus i times pieceIDs, and a version of at least pieceVersion. So the first
	// piece keeps the ID, as after a restart.
	pieceIDs, pieceVersion = 1000, 40
	// recoveredWithin is how long calls for a key usually keep failing.
	recoveredWithin = 15 * time.Second
)

// recoveryKeys are the keys of the calls. Regions and pieces begin at some of them.
var recoveryKeys = [][]byte{[]byte("b"), []byte("f"), []byte("k"), []byte("p"), []byte("t"), []byte("x")}

// recoveryScenario holds the state and the results of the scenario.
type recoveryScenario struct {
	*trial
	db  *app.Client
	raw bool
	// cuts are the bounds between pieces, in PD's key space.
	cuts [][]byte
}

// runRecovery checks that a client finds the recreated regions, whichever of the old ones it has cached.
func runRecovery(t *trial) {
	r := &recoveryScenario{trial: t, raw: t.has("raw keys", 2)}
	t.start(setup{RawKeys: r.raw, Splits: recoveryKeys[1:t.pick(1, 2)], clients: defaultLimits})
	r.db, _ = t.open("caller")
	t.do("caller", usualTime, r.run)
}

func (r *recoveryScenario) run(t *sim.Task) {
	w := r.world
	for _, key := range recoveryKeys {
		if w.Choose(sim.SiteWorkload, 2) == 0 {
			r.cuts = append(r.cuts, w.Boundary(key))
		}
	}
	recreate := r.showPieces()
	for _, key := range recoveryKeys {
		if w.Choose(sim.SiteWorkload, 3) > 0 {
			r.callUntilServed(t, key, app.DefaultTimeout)
		}
	}
	t.Sleep(time.Second)
	recreate()
	timeout := fixedTimeouts[w.Choose(sim.SiteWorkload, len(fixedTimeouts))]
	for range recoveryKeys {
		r.callUntilServed(t, recoveryKeys[w.Choose(sim.SiteWorkload, len(recoveryKeys))], timeout)
	}
}

// callUntilServed repeats one kind of call for a key until it succeeds.
func (r *recoveryScenario) callUntilServed(t *sim.Task, key []byte, timeout time.Duration) {
	w := r.world
	writes := w.Choose(sim.SiteWorkload, 2) == 0
	for began := w.Now(); ; t.Sleep(100 * time.Millisecond) {
		ctx, cancel := embed.Context(w, timeout)
		err := r.call(ctx, key, writes)
		if cancel(); err == nil || !r.explains(err) {
			r.checkTime("the calls for a key", began, recoveredWithin)
			return
		}
	}
}

func (r *recoveryScenario) call(ctx context.Context, key []byte, writes bool) (err error) {
	switch {
	case r.raw && writes:
		return r.db.Raw().Put(ctx, key, []byte("v"))
	case r.raw:
		_, err = r.db.Raw().BatchGet(ctx, [][]byte{key})
		return err
	case writes:
		return r.db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put(key, []byte("v")) })
	}
	return r.db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
		_, err := s.Exists(ctx, key)
		return err
	})
}

// showPieces makes PD return each region as pieces, and makes the stores serve requests for those pieces. Calling
// recreate ends both, so that the real regions, with their small versions, replace the pieces.
func (r *recoveryScenario) showPieces() (recreate func()) {
	w := r.world
	removePD := w.InterceptPD(func(x *sim.PDExchange) {
		x.OnReply(func(reply *sim.PDReply) {
			var pieces []ports.Region
			for _, region := range reply.Regions {
				pieces = append(pieces, r.piecesOf(region)...)
			}
			reply.Regions = slices.DeleteFunc(pieces, func(p ports.Region) bool {
				return x.Query != nil && x.Query.Kind == ports.QueryRegion && !p.Range.Contains(x.Query.Key)
			})
		})
	})
	remove := w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
		if region, ok := w.Region(x.Header.Region.ID % pieceIDs); ok {
			x.Header.Region = region.RegionVersion
		}
	})
	return func() {
		removePD()
		remove()
	}
}

// piecesOf divides a region at the cuts.
func (r *recoveryScenario) piecesOf(rest ports.Region) (pieces []ports.Region) {
	rest.Epoch.Version += pieceVersion
	for _, cut := range r.cuts {
		if rest.Range.Contains(cut) && !slices.Equal(cut, rest.Range.Start) {
			piece := rest
			piece.Range.End = cut
			pieces = append(pieces, piece)
			rest.ID, rest.Range.Start = rest.ID+pieceIDs, cut
		}
	}
	return append(pieces, rest)
}
