package sim_test

import (
	"fmt"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// traffic is a minimal client that keeps a fixed number of transactions in flight. Each gets start_ts, prewrites each
// key, gets commit_ts, and commits each key. After any error it abandons the transaction and starts the next. It
// exercises the world, and is not a correct client.
type traffic struct {
	world     *sim.World
	client    *sim.Client
	slots     []txnSlot
	remaining int
	// committed counts successful transactions. answered and submitted count store requests.
	committed, answered, submitted int
	timeout                        ports.Instant
}

// txnSlot is one transaction in flight.
type txnSlot struct {
	traffic         *traffic
	id              int
	keys            [2][]byte
	start, commit   ports.Timestamp
	state, inFlight int
	failed          bool
	prewrite        ports.PrewriteRequest
	mutation        [1]ports.Mutation
	commitReq       ports.CommitRequest
	rollback        ports.BatchRollbackRequest
	commitKeys      [1][]byte
}

func newTraffic(w *sim.World, concurrency, transactions int) *traffic {
	t := &traffic{world: w, client: w.Client("traffic"), remaining: transactions, timeout: 1e9}
	t.slots = make([]txnSlot, concurrency)
	for i := range t.slots {
		t.slots[i].traffic, t.slots[i].id = t, i
		t.begin(&t.slots[i])
	}
	return t
}

func (t *traffic) begin(s *txnSlot) {
	if t.remaining == 0 {
		s.state = idle
		return
	}
	t.remaining--
	if t.remaining%16 == 0 {
		t.client.Ask(&ports.Query{Kind: ports.QueryRegions, Limit: 8}, t.world.Now()+t.timeout, ports.Tok{}, nopSink{})
	}
	// A slot uses its own keys, except in about one transaction of eight.
	owner := s.id
	if t.world.Choose(sim.SiteWorkload, 8) == 1 {
		owner = t.world.Choose(sim.SiteWorkload, len(t.slots))
	}
	for i := range s.keys {
		n := owner + len(t.slots)*t.world.Choose(sim.SiteWorkload, 500/len(t.slots))
		s.keys[i] = fmt.Appendf(s.keys[i][:0], "key-%04d", 2*n+i)
	}
	s.failed = false
	s.state, s.inFlight = fetchingStartTS, 1
	t.client.Timestamp(t.world.Now()+t.timeout, ports.Tok{}, s)
}

// nopSink drops the events that the test does not need.
type nopSink struct{}

// Post implements [ports.Sink].
func (nopSink) Post(ports.Event) {}

const (
	idle = iota
	fetchingStartTS
	prewriting
	fetchingCommitTS
	committing
	rollingBack
	backingOff
)

// Post implements [ports.Sink].
func (s *txnSlot) Post(ev ports.Event) {
	t := s.traffic
	s.inFlight--
	s.failed = s.failed || !succeeded(&ev)
	if ev.Lease != nil {
		ev.Lease.Release()
	}
	switch s.state {
	case fetchingStartTS:
		if !s.failed {
			s.start = ev.TS
			s.state = prewriting
			s.send()
			return
		}
		s.failed, s.inFlight = false, 1
		t.client.Arm(t.world.Now()+1e8, ports.Tok{}, s)
		s.state = backingOff
		return
	case backingOff:
	case prewriting, committing:
		t.answered++
		if s.inFlight > 0 {
			return
		}
		if !s.failed && s.state == prewriting {
			s.state, s.inFlight = fetchingCommitTS, 1
			t.client.Timestamp(t.world.Now()+t.timeout, ports.Tok{}, s)
			return
		}
		if s.failed {
			s.state = rollingBack
			s.send()
			return
		}
		t.committed++
	case rollingBack:
		t.answered++
		if s.inFlight > 0 {
			return
		}
	case fetchingCommitTS:
		if !s.failed {
			s.commit = ev.TS
			s.state = committing
			s.send()
			return
		}
		s.state = rollingBack
		s.send()
		return
	}
	t.begin(s)
}

// succeeded reports whether an event is a timestamp or a successful prewrite or commit.
func succeeded(ev *ports.Event) bool {
	switch ev.Kind {
	case ports.EventTimestamp:
		return true
	case ports.EventReply:
		if ev.Reply.Region() != nil {
			return false
		}
		switch r := ev.Reply.(type) {
		case *ports.PrewriteReply:
			return len(r.Errors) == 0
		case *ports.CommitReply:
			return r.Err == nil
		}
	default:
	}
	return false
}

// send submits the current state's request for each key.
func (s *txnSlot) send() {
	t := s.traffic
	s.inFlight = len(s.keys)
	for i, key := range s.keys {
		to, hdr := t.route(key)
		deadline := t.world.Now() + t.timeout
		t.submitted++
		if s.state == prewriting {
			s.mutation[0] = ports.Mutation{Kind: ports.KindPut, Key: key, Value: s.keys[0]}
			s.prewrite = ports.PrewriteRequest{
				Mutations: s.mutation[:], Primary: s.keys[0], StartTS: s.start, TTL: 3000, TxnSize: 2,
			}
			t.client.Submit(to, &hdr, &s.prewrite, deadline, ports.Tok{Gen: uint32(i)}, s)
			continue
		}
		s.commitKeys[0] = key
		if s.state == rollingBack {
			s.rollback = ports.BatchRollbackRequest{Keys: s.commitKeys[:], StartTS: s.start}
			t.client.Submit(to, &hdr, &s.rollback, deadline, ports.Tok{Gen: uint32(i)}, s)
			continue
		}
		s.commitReq = ports.CommitRequest{
			Keys: s.commitKeys[:], Primary: s.keys[0], StartTS: s.start, CommitTS: s.commit, IsPrimary: i == 0,
		}
		t.client.Submit(to, &hdr, &s.commitReq, deadline, ports.Tok{Gen: uint32(i)}, s)
	}
}

// route looks up a key's region and leader directly in the world. The result may be stale when the request arrives.
func (t *traffic) route(key []byte) (ports.Endpoint, ports.Header) {
	r := t.world.RegionOf(key)
	leader, ok := r.Peer(r.Leader)
	if !ok {
		leader = r.Peers[0]
	}
	return ports.Endpoint{Store: leader.Store, Address: t.world.AddressOf(leader.Store)},
		ports.Header{Region: r.RegionVersion, Peer: leader}
}
