package explore

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// Result is the result of a search.
type Result struct {
	// States is the number of distinct states. Ends is the number of distinct terminal states, compared by the clients'
	// results and the stored data.
	States, Ends int
	// Transitions is the number of steps that were taken.
	Transitions uint64
	// Depth is the length of the longest path.
	Depth int
	// Exhausted is set if the search covered every behaviour.
	Exhausted bool
	// Violation describes the violation at which the search ended, empty if there is none.
	Violation string
	Elapsed   time.Duration
	// Unused is the part of the budget that no path has spent, such as a Forget without pessimistic locks.
	Unused Budget
}

// maxCachedClients limits the interned client states, each of which takes a few KB with its memoized steps. At the
// limit the cache is cleared, and entries are recomputed on demand.
const maxCachedClients = 1 << 18

// Explorer searches one configuration. Not safe for concurrent use.
type Explorer struct {
	config Config
	// invalid is the reason why the configuration cannot be searched, and unrunnable why it cannot even be replayed.
	invalid, unrunnable error
	// givenPeers and givenBounds are the caller's values, which New may have changed in config.
	givenPeers  int
	givenBounds []string
	// programIDs numbers the members' programs. Only equal programs share a number.
	programIDs map[*Program]int
	// splitKeys lists the keys at which a region may be split.
	splitKeys []string
	knobs     sm.Knobs
	// keys lists all keys of the configuration, in order.
	keys []string
	// Each flag is set if any program has the property: fast for one-phase or async commit, locking for a pessimistic
	// transaction, and aborting for an operator.
	fast, locking, aborting bool
	// cleanerProgram and heartbeatProgram are the programs of the background members. A cleaner resolves the locks of one
	// transaction at a time.
	cleanerProgram   *Program
	heartbeatProgram *Program
	cleanerKnobs     sm.Knobs
	stores           *storeView
	// Interned components by fingerprint, and memoized steps.
	clients         map[uint64]*client
	lastClient      uint32
	engines         map[uint64]*engine
	layouts         map[uint64]*layout
	requests        map[uint64]*request
	replies         map[uint64]*reply
	replyList       []*reply
	leftLocks       map[uint64]*ports.Fact
	heartbeatParams map[uint64]*txn.KeepAliveParams
	targets         map[uint64]target
	edges           map[edgeKey]*edge
	executions      map[executionKey]*execution
	scratch         []byte

	seen   fingerprintSet
	ends   fingerprintSet
	result Result
	// lists holds the enabled steps of each state on the path.
	lists [][]step
}

// New returns an explorer of a configuration of at most three clients.
func New(config Config) *Explorer {
	x := &Explorer{
		config: config, knobs: sm.DefaultKnobs(), stores: newStoreView(), keys: keysOf(&config),
		cleanerProgram:   &Program{Name: "cleaner"},
		heartbeatProgram: &Program{Name: "keeper"},
	}
	x.unrunnable = config.checkRunnable()
	x.invalid = cmp.Or(x.unrunnable, config.checkSearchable())
	x.configureRegions()
	x.config.Clients, x.config.Stored = nil, slices.Clone(config.Stored)
	for i := range config.Clients {
		p := config.Clients[i].expand()
		x.config.Clients = append(x.config.Clients, p)
		x.fast, x.locking, x.aborting = x.fast || p.Fast, x.locking || p.Pessimistic, x.aborting || p.aborts()
	}
	x.programIDs = map[*Program]int{x.cleanerProgram: -1, x.heartbeatProgram: -2}
	for i := range x.config.Clients {
		p := &x.config.Clients[i]
		x.programIDs[p] = slices.IndexFunc(x.config.Clients, func(q Program) bool { return reflect.DeepEqual(*p, q) })
	}
	x.cleanerKnobs = x.knobs
	x.cleanerKnobs.Workers = 1
	x.reset()
	return x
}

// configureRegions sorts the regions, and provides what the budget's splits and transfers need.
func (x *Explorer) configureRegions() {
	c := &x.config
	x.givenPeers, x.givenBounds = c.Peers, slices.Clone(c.Bounds)
	c.Bounds = sortedSet(c.Bounds)
	if c.Budget[Transfer] > 0 {
		c.Peers = max(c.Peers, storeCount)
	}
	x.splitKeys = []string{c.SplitAt}
	if c.SplitAt == "" {
		x.splitKeys = sortedSet(append(x.splitKeys, x.keys...))
	}
}

func (x *Explorer) reset() {
	x.clients, x.engines = map[uint64]*client{}, map[uint64]*engine{}
	x.layouts, x.requests, x.replies = map[uint64]*layout{}, map[uint64]*request{}, map[uint64]*reply{}
	x.edges, x.executions, x.replyList = map[edgeKey]*edge{}, map[executionKey]*execution{}, nil
	x.leftLocks, x.heartbeatParams = map[uint64]*ports.Fact{}, map[uint64]*txn.KeepAliveParams{}
	x.targets = map[uint64]target{}
	x.seen, x.ends, x.result = fingerprintSet{}, fingerprintSet{}, Result{Unused: x.config.Budget}
}

// initialState returns the state in which every search starts.
func (x *Explorer) initialState() state {
	s := state{engine: x.firstEngine(), layout: x.firstLayout()}
	for i := range x.config.Clients {
		s.clients[i].client = x.internClient(&client{program: &x.config.Clients[i]}, false)
		s.clients[cleanerOf(i)].client = x.idle(x.cleanerProgram)
		if x.config.Clients[i].Kept {
			s.clients[heartbeatOf(i)].client = x.idle(x.heartbeatProgram)
		}
	}
	return s
}

// Run searches all behaviours depth first.
func (x *Explorer) Run() Result {
	x.reset()
	if x.invalid != nil {
		x.result.Violation = InvalidConfig + x.invalid.Error()
		return x.result
	}
	began := time.Now()
	s := x.initialState()
	x.seen.add(s.fingerprint(x.config.noReduction))
	x.result.Exhausted = x.visit(&s, 1)
	x.result.States, x.result.Ends = x.seen.Len(), x.ends.Len()
	x.result.Elapsed = time.Since(began)
	return x.result
}

// visit searches from s. It returns false if the search must stop.
func (x *Explorer) visit(s *state, depth int) bool {
	x.result.Depth = max(x.result.Depth, depth)
	if x.result.Unused != (Budget{}) {
		for f, n := range s.spent {
			x.result.Unused[f] = min(x.result.Unused[f], x.config.Budget[f]-n)
		}
	}
	if depth > len(x.lists) {
		x.lists = append(x.lists, nil)
	}
	list := x.enabled(s, x.lists[depth-1][:0])
	x.lists[depth-1] = list
	if wrong := x.checkState(s, list); wrong != "" {
		return x.stopWith(wrong)
	}
	for _, st := range list {
		x.result.Transitions++
		next := *s
		if wrong := x.apply(&next, st); wrong != "" {
			return x.stopWith(wrong)
		}
		if !x.seen.add(next.fingerprint(x.config.noReduction)) {
			continue
		}
		if x.config.Limit > 0 && x.seen.Len() > x.config.Limit {
			return false
		}
		if !x.visit(&next, depth+1) {
			return false
		}
	}
	return true
}

func (x *Explorer) stopWith(wrong string) bool {
	x.result.Violation = wrong
	return false
}

// checkState checks a new state whose enabled steps are list, and returns the violation, if any.
func (x *Explorer) checkState(s *state, list []step) string {
	if wrong := x.checkInvariants(s); wrong != "" {
		return wrong
	}
	if s.isTerminal() {
		x.ends.add(s.outcome())
		return x.checkTerminal(s)
	}
	for i := range list {
		if list[i].kind != stepLate {
			return ""
		}
	}
	return s.describeStuck()
}
