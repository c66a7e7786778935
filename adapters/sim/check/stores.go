package check

import (
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// Stores watches what clients make of stores that fail and regions that change their leaders, and holds it against
// what a failover may cost:
//
//   - a store that its client knows to be dead is asked after every other peer, and an attempt at it is short when
//     another peer has answered;
//   - a store is probed because something has failed there, or an earlier probe has;
//   - a request goes to the peer that served the last one of its region, unless the client got other news since;
//   - a store that is busy again and again is asked after the others: perhaps it does not lead any more;
//   - after a question to PD's leader, its followers are not asked the same again and again;
//   - a call does not pause because a peer is silent or knows no leader, while a healthy voter has not been asked;
//   - a store is not asked before PD has said where it is, nor a region for keys that it does not hold;
//   - a version of a region that a store has refused is not sent again and again, until PD has answered.
//
// A client knows only the answers that it got: nothing here depends on the true state of the cluster.
type Stores struct {
	// region returns a region as it is, good until the next call; nil when there is none.
	region func(ports.RegionID) *ports.Region
	// clients are the first few that were met, which are found faster than the others in a map.
	clients []*clientState
	others  map[*sim.Client]*clientState
	// regionLife is how long clients remember a region that they do not use, 0 if they always do.
	regionLife time.Duration
	// forwarding: clients look for proxies.
	forwarding bool
	wrong      []string
	// sent are the attempts of the routed calls of all clients.
	sent attempts
}

const (
	// settled is how long a client may need to make use of an answer.
	settled = time.Millisecond
	// hurry is the time that an attempt must have had before its timeout says anything about the store.
	hurry = time.Second
	// roundabout is how long a call may go round a store of which PD did not say where it is.
	roundabout = 5 * time.Second
	// maxStrays is how often requests may go to another peer than the one that served last: calls may have paused
	// since.
	maxStrays = 8
	// tooBusy is how often the first store that is asked may say that it is busy before another is asked.
	tooBusy = 2
	// referred is for how long after a question to PD's leader its followers may be asked the same less than
	// maxFollowers times.
	referred     = 200 * time.Millisecond
	maxFollowers = 3
	// bound is how long an attempt at a dead store may take when others answer.
	bound = time.Second
	// fewClients is how many clients are found in a list.
	fewClients = 8
)

// clientState is the state of the cluster according to the answers that one client got.
type clientState struct {
	client *sim.Client
	stores []repute
	// served are the peers that served regions last.
	served services
	// doubted is the latest of the doubts, so that an attempt that was sent since needs no look at them.
	doubted ports.Instant
	// refused are the versions of regions that stores have refused.
	refused map[ports.RegionVersion]refusal
	// lookups counts the questions to PD about regions.
	lookups int
	// errands are the calls that were not served at once.
	errands map[sim.Caller]*errand
	// doubts are the instants of the last messages about regions that were no service.
	doubts map[ports.RegionID]ports.Instant
	// strays counts the requests that went to another peer than the one that served last, since a store was in trouble.
	strays map[ports.RegionID]int
	// strayed is the instant of the last one. Those that are sent together count once.
	strayed ports.Instant
	// located is the instant of the last question to PD.
	located ports.Instant
	// fresh are the questions about regions that PD's leader was asked.
	fresh map[question]referral
}

// repute is the state of a store according to the answers that a client got.
type repute struct {
	// well: the last message was an answer, dead: a failed probe; since then.
	well, dead bool
	since      ports.Instant
	// failed is the instant of the last failure that says something about the store, trouble that of anything but an
	// answer.
	failed, trouble ports.Instant
	// probed is the address that is being probed, empty if none is, and asked since when; suspected: the last probe
	// failed.
	probed    string
	asked     ports.Instant
	suspected bool
}

// question is what PD was asked about a region.
type question struct {
	kind ports.QueryKind
	key  string
}

// referral is when PD's leader was asked, and how often its followers were since.
type referral struct {
	at        ports.Instant
	followers int
}

// errand is a routed call with the stores that it has asked; answered are those of them whose last word was one.
type errand struct {
	asked, answered []ports.StoreID
	lost            bool
	// busies counts the answers in a row, in one version of a region, that say only that the store is busy.
	busies  int
	busy    ports.StoreID
	busyAt  ports.Instant
	version ports.RegionVersion
	// stall is how the last attempt ended, zero if it says nothing about other peers.
	stall stall
}

// NewStores returns a monitor. region returns a region as it is now.
func NewStores(region func(ports.RegionID) (ports.Region, bool)) *Stores {
	var last ports.Region
	return NewStoresInPlace(func(id ports.RegionID) *ports.Region {
		var ok bool
		if last, ok = region(id); !ok {
			return nil
		}
		return &last
	})
}

// NewStoresInPlace is [NewStores] without a copy of a region for each request. region returns nil when there is none;
// the monitor neither keeps nor changes what it returns.
func NewStoresInPlace(region func(ports.RegionID) *ports.Region) *Stores {
	return &Stores{region: region}
}

// RegionsLive says how long clients remember a region that they do not use. Without it they always do.
func (m *Stores) RegionsLive(d time.Duration) { m.regionLife = d }

// ClientsForward says that clients forward requests. They also probe a store after a call that it has not served.
func (m *Stores) ClientsForward() { m.forwarding = true }

// Wrong returns what was wrong, at most a few dozen things.
func (m *Stores) Wrong() []string { return m.wrong }

func (m *Stores) report(c *sim.Client, format string, args ...any) {
	if len(m.wrong) < 32 {
		m.wrong = append(m.wrong, fmt.Sprintf("%s at %v: ", c.Name(), time.Duration(c.Now()))+fmt.Sprintf(format, args...))
	}
}

func (m *Stores) of(c *sim.Client) *clientState {
	for _, a := range m.clients {
		if a.client == c {
			return a
		}
	}
	return m.meet(c)
}

// meet returns a client that is not among the first few, and begins to watch it if it is new.
func (m *Stores) meet(c *sim.Client) *clientState {
	if a := m.others[c]; a != nil {
		return a
	}
	a := &clientState{
		errands: map[sim.Caller]*errand{},
		client:  c, doubts: map[ports.RegionID]ports.Instant{},
		strays: map[ports.RegionID]int{}, fresh: map[question]referral{}, refused: map[ports.RegionVersion]refusal{},
	}
	switch {
	case len(m.clients) < fewClients:
		m.clients = append(m.clients, a)
	case m.others == nil:
		m.others = map[*sim.Client]*clientState{c: a}
	default:
		m.others[c] = a
	}
	return a
}

// store returns what is known of a store. The pointer is good until the next call.
func (a *clientState) store(id ports.StoreID) *repute {
	for len(a.stores) <= int(id) {
		a.stores = append(a.stores, repute{})
	}
	return &a.stores[id]
}

// Submitted checks a new attempt against the answers that its client got.
func (m *Stores) Submitted(t *sim.Attempt) {
	if t.Request.Verb().StoreLevel() {
		return // it belongs to no region, and no answer is awaited
	}
	m.groups(t)
	a := m.of(t.Client)
	if len(a.refused) > 0 {
		m.insists(a, t)
	}
	var e *errand
	if len(a.errands) > 0 { // even an empty map examines the type of the key
		e = a.errands[t.Caller]
	}
	m.sent.begin(t)
	if t.To.Address == "" {
		m.report(t.Client, "asks store %d nowhere", t.To.Store)
	}
	if e != nil {
		m.goesOn(a, e, t)
	}
	if s := a.store(t.To.Store); s.dead && !forwarded(t) && t.Sent.Sub(s.since) > settled {
		m.desperate(a, e, t)
	}
	if s := a.served.find(t.Header.Region.ID); e == nil && s != nil && s.peer != t.Header.Peer {
		m.strays(a, s, t)
	}
}

// goesOn holds an attempt against those of its call that were not served.
func (m *Stores) goesOn(a *clientState, e *errand, t *sim.Attempt) {
	if !t.Header.IsRetry {
		e.busies = 0 // another call, with the same address as one that has ended
		return
	}
	if e.busies >= tooBusy && len(e.asked) == 1 && e.asked[0] == t.To.Store {
		m.stubborn(a, e, t)
	}
	m.idles(a, e, t)
}

// strays counts a first attempt that goes to another peer than the one that served its region last.
func (m *Stores) strays(a *clientState, s *service, t *sim.Attempt) {
	if s.version != t.Header.Region || t.Sent.Sub(s.at) <= settled || !found(t, s.peer.Store) || byReplica(t) {
		return
	}
	if t.Sent > a.strayed {
		a.strays[t.Header.Region.ID]++
	}
	if a.strayed = t.Sent; a.strays[t.Header.Region.ID] > maxStrays {
		m.report(t.Client, "asks store %d for region %d, which store %d has just served, again and again", t.To.Store,
			t.Header.Region.ID, s.peer.Store)
	}
}

// found reports whether a client can go to a store: calls remember for a round that it could not be found.
func found(t *sim.Attempt, id ports.StoreID) bool {
	at := t.Client.Vain(id)
	return at == 0 || t.Sent.Sub(at) > roundabout
}

// offers reports whether a client can ask a peer in place of the one that it asks.
func (s *repute) offers(p ports.Peer, t *sim.Attempt) bool {
	return p.Role == ports.RoleVoter && !p.Witness && s.well && t.Sent.Sub(s.since) > settled && found(t, p.Store)
}

// desperate holds an attempt at a dead store against what else could be done.
func (m *Stores) desperate(a *clientState, e *errand, t *sim.Attempt) {
	r := m.region(t.Header.Region.ID)
	if r == nil || r.RegionVersion != t.Header.Region {
		return
	}
	for _, p := range r.Peers {
		o := a.store(p.Store)
		if p.Store == t.To.Store || !o.offers(p, t) {
			continue
		}
		switch {
		case e == nil || !slices.Contains(e.asked, p.Store):
			m.report(t.Client, "asks store %d, which it knows to be dead, before store %d", t.To.Store, p.Store)
			return
		case slices.Contains(e.answered, p.Store) && !e.lost && t.Deadline.Sub(t.Sent) > bound:
			m.report(t.Client, "waits %v for store %d, which it knows to be dead, though store %d answers",
				t.Deadline.Sub(t.Sent), t.To.Store, p.Store)
			return
		}
	}
}

// stubborn holds an attempt at a store that is busy all the time against what else could be done when its last answer
// came. A call that had no other store to ask then begins its next round with the leader.
func (m *Stores) stubborn(a *clientState, e *errand, t *sim.Attempt) {
	r := m.region(t.Header.Region.ID)
	if r == nil || r.RegionVersion != t.Header.Region {
		return
	}
	for _, p := range r.Peers {
		if s := a.store(p.Store); p.Store != t.To.Store && s.offers(p, t) && s.since <= e.busyAt {
			m.report(t.Client, "asks store %d, which was busy %d times, before store %d", t.To.Store, e.busies, p.Store)
			return
		}
	}
}

// Answered takes a reply.
func (m *Stores) Answered(t *sim.Attempt, reply ports.Reply) {
	if t.Request.Verb().StoreLevel() {
		return
	}
	a := m.of(t.Client)
	if f := ports.FaultOf(reply); f != nil {
		m.faulted(a, t, f)
	} else {
		m.served(a, t)
	}
	m.sent.end(t)
}

// served takes a reply that is no region error.
func (m *Stores) served(a *clientState, t *sim.Attempt) {
	now, region := t.Client.Now(), &t.Header.Region
	if len(a.errands) > 0 && m.sent.last(t) {
		delete(a.errands, t.Caller)
	}
	if forwarded(t) {
		a.served.remove(region.ID)
		return
	}
	s := a.store(t.To.Store)
	if !s.well {
		// The answer may be that to a call which has ended, and then the client goes on probing.
		*s = repute{well: true, since: now, trouble: s.trouble, failed: s.failed, suspected: s.suspected || s.probed != ""}
	}
	if byReplica(t) {
		return
	}
	if a.doubted >= t.Sent && a.doubts[region.ID] >= t.Sent || s.trouble >= t.Sent || t.Client.Locating() {
		a.served.remove(region.ID)
		return
	}
	last := a.served.find(region.ID)
	if last == nil {
		last = a.served.add(region.ID)
	}
	last.version, last.peer, last.at = *region, t.Header.Peer, now
}

// faulted takes a reply that is a region error.
func (m *Stores) faulted(a *clientState, t *sim.Attempt, f *ports.RegionFault) {
	s, now, region := a.store(t.To.Store), t.Client.Now(), t.Header.Region
	a.doubt(region.ID, now)
	for i := range f.Regions {
		a.doubt(f.Regions[i].ID, now)
	}
	if m.sent.last(t) {
		a.errand(t).answer(t, f)
		a.errand(t).stalls(t, f)
	}
	a.refuse(t, f)
	s.dead = false
	if f.Kind == ports.FaultKeyNotInRegion {
		// Stores compare versions first, and of one version there is one range.
		m.report(t.Client, "asks version %v of region %d for keys that it does not hold", region.Epoch, region.ID)
	}
	if f.Kind == ports.FaultStoreNotMatch {
		*s = repute{trouble: now, since: now}
	}
}

// forwarded reports whether an attempt goes through another store, so that it says nothing about the direct way.
func forwarded(t *sim.Attempt) bool { return t.Header.Via.Store != 0 }

// byReplica reports whether any replica may serve an attempt, so that it says nothing about the leader.
func byReplica(t *sim.Attempt) bool { return t.Header.ReplicaRead || t.Header.StaleRead }

// Unanswered takes the news that there is no reply.
func (m *Stores) Unanswered(t *sim.Attempt, cause ports.CauseKind) {
	if t.Request.Verb().StoreLevel() {
		return
	}
	a, now := m.of(t.Client), t.Client.Now()
	defer m.sent.end(t)
	s := a.store(t.To.Store)
	s.well, s.trouble = false, now
	switch cause {
	case ports.CauseTimeout:
		if now.Sub(t.Sent) >= hurry {
			s.failed = now
		}
	case ports.CauseConnection, ports.CauseHung, ports.CauseNone, ports.CauseNotFound:
		s.failed = now
	case ports.CauseClosed, ports.CauseRejected, ports.CauseMalformed, ports.CauseUnimplemented,
		ports.CauseOtherCluster:
	}
	a.forget(t.To.Store)
	a.doubt(t.Header.Region.ID, now)
	if m.sent.last(t) {
		e := a.errand(t)
		e.lost = true
		e.ask(t.To.Store)
		e.stalls(t, nil)
	}
}

// Asked takes a question to PD: what it answers may be older than what is known.
func (m *Stores) Asked(c *sim.Client, q *ports.Query) {
	a, now := m.of(c), c.Now()
	a.located = now
	if q.Kind == ports.QueryStore || q.Kind == ports.QueryStores {
		return
	}
	a.served.clear()
	clear(a.strays)
	a.lookups++
	about := question{q.Kind, string(q.Key)}
	if q.Fresh {
		a.fresh[about] = referral{at: now}
		return
	}
	r, ok := a.fresh[about]
	if !ok {
		return
	}
	if r.followers++; now.Sub(r.at) > referred {
		delete(a.fresh, about)
		return
	}
	if a.fresh[about] = r; r.followers == maxFollowers {
		m.report(c, "asks PD's followers %d times for %q, after its leader", r.followers, q.Key)
	}
}

// Probing holds a probe against what has failed.
func (m *Stores) Probing(c *sim.Client, to ports.Endpoint) {
	a, now := m.of(c), c.Now()
	s := a.store(to.Store)
	if !m.forwarding && s.probed == "" && !s.suspected && (s.failed == 0 || now.Sub(s.failed) > settled) {
		m.report(c, "asks whether store %d serves, though nothing has failed there", to.Store)
	}
	s.probed, s.asked, s.trouble, s.well = to.Address, now, now, false
	a.forget(to.Store)
}

// Probed takes the answer to a probe, unless it is out of date.
func (m *Stores) Probed(c *sim.Client, to ports.Endpoint, cause ports.CauseKind) {
	a, now := m.of(c), c.Now()
	s := a.store(to.Store)
	if s.probed != to.Address || cause == ports.CauseClosed {
		return
	}
	s.probed, s.suspected, s.trouble, s.since = "", cause != ports.CauseNone, now, now
	s.well, s.dead = !s.suspected, s.suspected
	a.forget(to.Store)
}

// forget drops what a store in trouble has served.
func (a *clientState) forget(id ports.StoreID) {
	clear(a.strays)
	a.served.removeAt(id)
}

// doubt notes that a region may not be what it was.
func (a *clientState) doubt(id ports.RegionID, now ports.Instant) {
	a.doubts[id], a.doubted = now, max(a.doubted, now)
	a.served.remove(id)
}

// errand returns the routed call of an attempt that was not served.
func (a *clientState) errand(t *sim.Attempt) *errand {
	e := a.errands[t.Caller]
	if e == nil {
		e = &errand{}
		a.errands[t.Caller] = e
	}
	return e
}

func (e *errand) answer(t *sim.Attempt, f *ports.RegionFault) {
	id := t.To.Store
	e.ask(id)
	if e.busy != id || e.version != t.Header.Region {
		e.busy, e.version, e.busies = id, t.Header.Region, 0
	}
	if f.Kind == ports.FaultServerIsBusy && !f.Deadline && f.Wait == 0 && f.Backoff == 0 {
		e.busies, e.busyAt = e.busies+1, t.Client.Now()
	} else {
		e.busies = 0
	}
	if !slices.Contains(e.answered, id) {
		e.answered = append(e.answered, id)
	}
}

// ask notes a store that was asked, and has not answered.
func (e *errand) ask(id ports.StoreID) {
	if !slices.Contains(e.asked, id) {
		e.asked = append(e.asked, id)
	}
	e.answered = slices.DeleteFunc(e.answered, func(o ports.StoreID) bool { return o == id })
}
