package serve_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// site is a deployment, and the servers that its names can lead to by mistake.
type site struct {
	*deployment
	other *deployment
	// service is a healthy gRPC server that is neither TiKV nor PD, and mute is one that responds to no call. notTiKV
	// lists them and the other such servers.
	service, mute *pod
	notTiKV       []*pod
}

func newSite(t *testing.T, config sim.Config) *site {
	n := &podNetwork{rates: map[dialPeriod]int{}}
	s := &site{deployment: deploy(t, n, config), service: otherService(t, n, healthpb.HealthCheckResponse_SERVING)}
	s.other = deploy(t, n, sim.Config{ClusterID: 77})
	unhealthy := otherService(t, n, healthpb.HealthCheckResponse_NOT_SERVING)
	s.mute = mutePod(t, n)
	s.notTiKV = []*pod{s.service, unhealthy, s.mute, webPod(t, n)}
	return s
}

// misdirect resets the connections of some pods, and leads their names to another pod until end is called.
func (s *site) misdirect(to *pod, from ...*pod) (end func()) {
	var ends []func()
	for _, p := range from {
		ends = append(ends, s.redirect(p, redirect{to: to, dials: math.MaxInt}))
		s.resetAll(p)
	}
	return inTurn(ends)
}

func inTurn(steps []func()) func() {
	return func() {
		for _, step := range steps {
			step()
		}
	}
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func between(r *rand.Rand, low, high time.Duration) time.Duration {
	return (low + time.Duration(r.Int64N(int64(high-low)))).Round(time.Millisecond)
}

// strike is one fault of one server.
type strike struct {
	*site
	target *pod
	// variant decides the details. It is the same for all targets of a fault, and each time that the fault recurs.
	variant *rand.Rand
}

type faultKind struct {
	name  string
	begin func(strike) (end func())
	// rejects marks the faults that end a running service if they last for a minute.
	rejects bool
}

var faultKinds = []faultKind{
	{"name leads to a follower or another store", strike.leadToPeer, false},
	{"name leads to another cluster", strike.leadToOtherCluster, true},
	{"name leads to another kind of server", strike.leadToOtherKind, true},
	{"name leads nowhere", func(s strike) func() { return s.lead(redirect{dropsPackets: s.flip()}) }, false},
	{"reset", func(s strike) func() { return s.once((*podConn).reset) }, false},
	{"GOAWAY", strike.goAway, false},
	{"silence", strike.silence, false},
	{"stalled handshake", strike.stallHandshakes, false},
	{"restart", strike.restart, false},
	{"move", strike.move, false},
	{"loss of leadership", strike.depose, false},
}

// injectFaults draws overlapping faults, and returns when all have ended.
func (s *site) injectFaults(t *testing.T, r *rand.Rand) {
	var faults sync.WaitGroup
	for range 1 + r.IntN(5) {
		kind, variant := oneOf(r, oneOf(r, faultKinds[:3], faultKinds, faultKinds)...), r.Uint64()
		all := slices.Concat(s.members, s.stores)
		targets := oneOf(r, []int{0}, []int{r.IntN(3)}, []int{1, 2}, []int{0, 1, 2},
			[]int{3 + r.IntN(3)}, []int{3 + r.IntN(3)}, []int{3, 4, 5}, []int{0, 1, 2, 3, 4, 5})
		delay, length, times := between(r, 0, 10*time.Second), between(r, 10*time.Millisecond, 3*time.Second), 1
		switch shape := r.IntN(9); {
		case shape == 0 && !kind.rejects:
			length = between(r, time.Minute, 2*time.Minute)
		case shape < 3:
			length = between(r, 10*time.Second, 35*time.Second)
		case shape < 6:
			times = 2 + r.IntN(5)
		}
		t.Logf("after %v, %d times for %v: %s, of servers %v (PD is 0 to 2)", delay, times, length, kind.name, targets)
		for _, i := range targets {
			faults.Go(func() {
				for n, pause := 0, delay; n < times; n, pause = n+1, length {
					time.Sleep(pause)
					end := kind.begin(strike{s, all[i], rand.New(rand.NewPCG(variant, 0))})
					time.Sleep(length)
					end()
				}
			})
		}
	}
	faults.Wait()
}

func (s strike) flip() bool { return s.variant.IntN(2) == 0 }

// store returns the target's store ID, or 0 for a member of PD.
func (s strike) store() ports.StoreID { return ports.StoreID(slices.Index(s.stores, s.target) + 1) }

// peerIn returns a server of d with the target's role, but another number.
func (s strike) peerIn(d *deployment) *pod {
	step := 1 + s.variant.IntN(2)
	if i := slices.Index(s.members, s.target); i >= 0 {
		return d.members[(i+step)%3]
	}
	return d.stores[(slices.Index(s.stores, s.target)+step)%3]
}

// victims returns all of the target's connections or one of them, and the number of new connections to affect.
func (s strike) victims() (conns []*podConn, dials int) {
	conns = s.connsOf(s.target)
	if i := s.variant.Int(); s.flip() && len(conns) > 0 {
		return []*podConn{conns[i%len(conns)]}, 1
	}
	return conns, math.MaxInt
}

// lead redirects the target's name, and makes the client dial it again. The connections outlast the fault.
func (s strike) lead(r redirect) (end func()) {
	var conns []*podConn
	conns, r.dials = s.victims()
	end = s.redirect(s.target, r)
	disconnect := oneOf(s.variant, (*podConn).reset, (*podConn).reset, (*podConn).goAway)
	for _, c := range conns {
		disconnect(c)
	}
	return end
}

// leadTo redirects the target's name to a pod, which may be slow to complete a handshake.
func (s strike) leadTo(p *pod) (end func()) {
	delay := oneOf(s.variant, 0, 0, 0, 1500*time.Millisecond)
	return s.lead(redirect{to: p, prepare: func(c *podConn) {
		if delay > 0 {
			c.in.silence()
			time.AfterFunc(delay, c.in.resume)
		}
	}})
}

func (s strike) leadToPeer() (end func()) { return s.leadTo(s.peerIn(s.deployment)) }
func (s strike) leadToOtherCluster() (end func()) {
	return s.leadTo(oneOf(s.variant, s.peerIn(s.other), s.firstIn(s.other)))
}

// firstIn returns the first server of d with the target's role.
func (s strike) firstIn(d *deployment) *pod {
	if s.store() == 0 {
		return d.members[0]
	}
	return d.stores[0]
}

func (s strike) leadToOtherKind() (end func()) {
	otherRole := s.members[0]
	if s.store() == 0 {
		otherRole = s.stores[0]
	}
	return s.leadTo(oneOf(s.variant, append([]*pod{otherRole}, s.notTiKV...)...))
}

func (s strike) once(fault func(*podConn)) (end func()) {
	conns, _ := s.victims()
	for _, c := range conns {
		fault(c)
	}
	return func() {}
}

// goAway sends a GOAWAY. The connections either stay open, or are closed when end is called.
func (s strike) goAway() (end func()) {
	conns, _ := s.victims()
	end = drain(conns)
	if s.flip() {
		return func() {}
	}
	return end
}

// drain sends a GOAWAY on each connection, as a proxy does before it stops. end resets the connections.
func drain(conns []*podConn) (end func()) {
	var resets []func()
	for _, c := range conns {
		c.goAway()
		resets = append(resets, c.reset)
	}
	return inTurn(resets)
}

// silencer returns a function that silences a connection in one direction or both. After end, these connections either
// deliver their data, or stay silent as behind a firewall that has lost its state.
func (s strike) silencer() (silence func(*podConn), end func()) {
	direction, resumes, ended := s.variant.IntN(3), s.flip(), make(chan struct{})
	return func(c *podConn) {
		for _, p := range [][]*pipe{{c.in}, {c.out}, {c.in, c.out}}[direction] {
			p.silence()
			if resumes {
				go func() {
					<-ended
					p.resume()
				}()
			}
		}
	}, func() { close(ended) }
}

func (s strike) silence() (end func()) {
	silence, end := s.silencer()
	s.once(silence)
	return end
}

func (s strike) stallHandshakes() (end func()) {
	silence, end := s.silencer()
	return inTurn([]func(){s.lead(redirect{to: s.target, prepare: silence}), end})
}

func (s strike) restart() (end func()) {
	id := s.store()
	s.do(func() {
		s.target.outages++
		if id != 0 && s.target.outages == 1 {
			s.Do(func(w *sim.World) { w.Crash(id) })
		}
		if s.leader == s.target {
			s.elect()
		}
	})
	s.resetAll(s.target)
	return func() {
		s.do(func() {
			s.target.outages--
			if id != 0 && s.target.outages == 0 {
				s.Do(func(w *sim.World) { w.Restart(id, "") })
			}
			if s.leader == nil {
				s.elect()
			}
		})
	}
}

// move restarts the target under a new name. One member of PD keeps its name, or no client could find the cluster.
func (s strike) move() (end func()) {
	end = s.restart()
	if s.target != s.members[2] {
		s.do(func() { s.target.name = "x" + s.target.name })
	}
	return end
}

// depose moves a store's leaders to another store, or leaves PD without a leader until end is called.
func (s strike) depose() (end func()) {
	if id := s.store(); id != 0 {
		s.Do(func(w *sim.World) {
			for _, region := range w.Regions() {
				if leader, _ := region.Peer(region.Leader); leader.Store == id {
					w.Transfer(region.ID, id%3+1)
				}
			}
		})
		return func() {}
	}
	s.do(func() { s.leader = nil })
	return func() { s.do(s.elect) }
}

// elect makes the next running member after the target PD's leader. s.mu must be held.
func (s strike) elect() {
	s.leader = nil
	for step := 1; step <= 3 && s.leader == nil; step++ {
		if p := s.members[(slices.Index(s.members, s.target)+step)%3]; p.outages == 0 {
			s.leader = p
		}
	}
}
