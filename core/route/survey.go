package route

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// surveyInterval is the longest time between two surveys. No request fails when the cluster removes a store that the
// client does not use, so that only PD's list shows it.
const surveyInterval = 10 * time.Minute

// survey is the query to PD for all stores.
//
//	idle ── a store became known ──▶ due ── sweep ──▶ asked ── placed ──▶ idle
//	  │                               ▲                ▲ │
//	  │                               └─── timeout ────│─┘
//	  └──────────────── surveyInterval ────────────────┘  (not repeated after a timeout)
type survey struct {
	due bool
	// gen is the generation of the query in flight, 0 if there is none. periodic: it was not due.
	gen      uint32
	periodic bool
	// next is the instant of the next periodic query, 0 before the first survey.
	next ports.Instant
}

// query asks PD when that is due.
func (v *survey) query(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if v.gen != 0 || !v.due && (v.next == 0 || now < v.next) {
		return
	}
	tok := env.Token()
	*v = survey{gen: tok.Gen, periodic: !v.due, next: now.Add(surveyInterval)}
	out.Query(tok, &ports.Query{Kind: ports.QueryStores}, now.Add(env.Knobs.PDTimeout))
}

func (v *survey) awaits(ev *ports.Event) bool { return v.gen != 0 && v.gen == ev.Tok.Gen }

// onRefused lets the next sweep ask again, if that can help.
func (v *survey) onRefused(cause ports.CauseKind) {
	v.gen = 0
	switch cause {
	case ports.CauseNone, ports.CauseTimeout, ports.CauseConnection, ports.CauseHung:
		v.due = v.due || !v.periodic
	case ports.CauseClosed, ports.CauseRejected, ports.CauseMalformed, ports.CauseNotFound,
		ports.CauseUnimplemented, ports.CauseOtherCluster:
	}
}

func (v *survey) fingerprint(h *sm.Hash) {
	h.Bool(v.due)
	h.Gen(v.gen)
	h.Bool(v.periodic)
	h.Instant(v.next)
}

// onSurvey adds the stores that the table does not have yet. Entries that it has come from queries for the single
// store, and only get new labels.
func (t *StoreTable) onSurvey(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	t.survey.gen = 0
	t.forgetUnlisted(env, ev, out)
	for i := range ev.Stores {
		meta := &ev.Stores[i]
		if meta.Address == "" || meta.State == ports.StoreTombstone {
			continue
		}
		if s := t.record(meta.ID); !s.resolved {
			s.onMeta(env, ev.Now, meta, out)
			t.changed = true
			t.tell(meta.ID, ports.Cause{}, out)
		} else if !slices.Equal(s.entry.Labels, meta.Labels) {
			e := *s.entry
			e.Labels = meta.Labels
			s.entry, t.changed = &e, true
		}
	}
}

// forgetUnlisted handles the stores that a survey lacks. The list may be incomplete, so PD is asked for each of them;
// if it reports a tombstone or has no record, the connections are closed, and the next survey drops the store.
func (t *StoreTable) forgetUnlisted(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if len(ev.Stores) == 0 {
		return
	}
	listed := make(map[ports.StoreID]bool, len(ev.Stores))
	for i := range ev.Stores {
		listed[ev.Stores[i].ID] = ev.Stores[i].State != ports.StoreTombstone
	}
	kept := t.stores[:0]
	for _, s := range t.stores {
		switch {
		case listed[s.entry.ID] || s.query != 0:
		case s.resolved && s.entry.State != ports.StoreTombstone:
			s.resolve(env, ev.Now, out)
		default:
			t.changed = true
			continue
		}
		kept = append(kept, s)
	}
	clear(t.stores[len(kept):])
	t.stores = kept
}
