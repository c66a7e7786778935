package sim

import (
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/network"
	"github.com/tikvx/tikvx/adapters/sim/script"
	"github.com/tikvx/tikvx/adapters/sim/store"
)

// ErrScript is the error of a script that makes no sense.
var ErrScript = script.ErrScript

// Script adds rules that make chosen things go wrong, whatever the chooser says, until [World.Heal]; one rule a line:
//
//	lose-reply verb=Commit primary
//	lose-request verb=Prewrite store=2 nth=3
//	busy verb=Get times=5
//	crash verb=Prewrite
//
// A line is an action followed by conditions, which all must hold: verb, store, client, primary (the request is about
// the primary key); nth is the first request that is hit (1), times how many are (1). Actions are lose-request,
// lose-reply, busy (ServerIsBusy), and those that strike the store, or its peer of the region, that has just executed
// the request, before it answers: crash, hang, isolate (it is cut off from all other stores), transfer (leadership goes
// to the next peer), merge (the region becomes part of the next one, the last region of the one before) and move-peer
// (to a store without one, or another peer on the same). With destroy the peer that executes a write is removed from
// its region before it answers, and says that the region is not found.
//
// A line that matches no request does nothing; [World.ScriptLines] says which ones have.
func (w *World) Script(text string) error { return w.network.Rules.Add(text) }

// ScriptLine is what has become of one line of a script.
type ScriptLine = script.Line

// ScriptLines returns the lines of all scripts so far, comments left out, in the order in which they were given. Those
// that [World.Heal] has ended are among them.
func (w *World) ScriptLines() []ScriptLine { return w.network.Rules.Lines(len(w.stores)) }

// executed lets rules strike after a request has taken effect.
func (w *World) executed(c *network.Call, s *store.Store) {
	if w.config.HotTime > 0 && c.Verb.Proposes() {
		w.pd.Written(c.Header.Region.ID)
	}
	if w.network.Rules.Empty() {
		return
	}
	switch {
	case w.network.Scripted(c, script.Crash):
		w.Crash(s.ID)
	case w.network.Scripted(c, script.Hang):
		w.Hang(s.ID)
	case w.network.Scripted(c, script.Isolate):
		w.Isolate(s.ID)
	default:
		if i := slices.Index(w.regions.Ordered, w.regions.ByID[c.Header.Region.ID]); i >= 0 {
			w.executedIn(c, s, i)
		}
	}
}

// executedIn lets rules strike the region at an index.
func (w *World) executedIn(c *network.Call, s *store.Store, i int) {
	r := w.regions.Ordered[i]
	switch {
	case w.network.Scripted(c, script.Merge):
		w.regions.MergeAt(i, false)
	case w.network.Scripted(c, script.MovePeer):
		w.MovePeer(r.ID, s.ID, w.regions.Vacant(r, s.ID)[0])
	case w.network.Scripted(c, script.Transfer):
		for i, p := range r.Peers {
			if p.Store == s.ID {
				w.Transfer(r.ID, r.Peers[(i+1)%len(r.Peers)].Store)
				return
			}
		}
	}
}
