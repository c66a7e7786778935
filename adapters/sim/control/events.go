package control

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/view"
)

// maxEvents is the number of events that the port keeps. A request to a store has about four.
const maxEvents = 10_000

// defaultEvents is the number of events in a response, unless the request has a limit.
const defaultEvents = 1000

// maxListed is the number of keys, ranges and pairs that a kept event has at most, so that bulk loads cannot fill the
// memory.
const maxListed = 16

// shortener is a recorder that cuts the lists of each event to maxListed.
type shortener struct{ log *view.Log }

// Record implements [view.Recorder].
func (s shortener) Record(e view.Event) {
	e.Keys, e.Ranges, e.Writes, e.Reads = shorten(e.Keys), shorten(e.Ranges), shorten(e.Writes), shorten(e.Reads)
	s.log.Record(e)
}

func shorten[T any](list []T) []T {
	if len(list) <= maxListed {
		return list
	}
	return slices.Clone(list[:maxListed])
}

// numberedEvent is an event with its position among all events, starting at 1, and its line in the trace.
type numberedEvent struct {
	Seq  uint64 `json:"seq"`
	Line string `json:"line,omitempty"`
	view.Event
}

// eventList has the latest events after a position. Last is the position of the newest event. Dropped counts the events
// after the requested position that the list omits. Cleared is the position of the latest reset.
type eventList struct {
	Events  []numberedEvent `json:"events"`
	Last    uint64          `json:"last"`
	Dropped uint64          `json:"dropped"`
	Cleared uint64          `json:"cleared"`
}

func (s *Server) listEvents(r *http.Request) (any, error) {
	params := r.URL.Query()
	after, err := strconv.ParseUint(cmp.Or(params.Get("after"), "0"), 10, 64)
	if err != nil {
		return nil, invalid(`"after" must be the number of an event`)
	}
	limit, err := strconv.ParseUint(cmp.Or(params.Get("limit"), strconv.Itoa(defaultEvents)), 10, 64)
	if err != nil {
		return nil, invalid(`"limit" must be a number of events`)
	}
	list := &eventList{Events: []numberedEvent{}}
	var events []view.Event
	s.cluster.Do(func(*sim.World) {
		list.Last, list.Cleared = s.events.Total(), s.cleared
		wanted := list.Last - min(max(after, s.cleared), list.Last)
		events = s.events.Latest(int(min(wanted, limit, maxEvents)))
		list.Dropped = wanted - uint64(len(events))
	})
	for i, e := range events {
		list.Events = append(list.Events, numberedEvent{list.Last - uint64(len(events)-1-i), e.String(), e})
	}
	return list, nil
}

// picture responds with the viewer's page for the events since the latest reset.
func (s *Server) picture(w http.ResponseWriter, _ *http.Request) {
	p := &view.Picture{Title: "tikvx serve", Caption: "PD at " + s.cluster.PD()}
	s.cluster.Do(func(w *sim.World) {
		wanted := s.events.Total() - s.cleared
		p.Stores, p.Events = len(w.Stores()), s.events.Latest(int(min(wanted, maxEvents)))
		p.Dropped = wanted - uint64(len(p.Events))
	})
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_ = p.WriteHTML(w) // fails only if the client has disconnected
}
