package choose

// Bounds limit the decisions that an [Exhaustive] varies. All other choices are 0.
type Bounds struct {
	// Sites lists the sites to vary. If it is empty, all sites are varied. [SiteReorder] depends only on Reorderings and
	// AllOrders. Every choice at [SiteSetUp] is tried, whatever the bounds are.
	Sites []Site
	// Depth is the number of decisions at these sites, from the first, that are varied. With 0, none is varied; a
	// negative value means no limit. The cluster's faults at requests are counted separately, up to the same number.
	Depth int
	// Most is the maximum number of nonzero choices at these sites in one run; 0 means no limit.
	Most int
	// Reorderings is the maximum number of reorderings in one run of simtest.Exhaust. A reordering holds one task back,
	// before a call of the client, until another task has finished its running or its next call, or has ended. Depth and
	// Most do not apply to reorderings.
	Reorderings int
	// AllOrders tries every order of the tasks' steps: calls of the client, and the commit of Update. It replaces
	// Reorderings, and also tries every choice at [SiteWorkload]. Depth and Most apply to neither. A search whose runs
	// have too many steps fails as incomplete. If the test has a lease, a raw key with a TTL or a record that expires,
	// AllOrders also tries one pause in each run, which lasts until one of them has expired.
	AllOrders bool
	// Reduce skips equivalent orders; the tasks must affect each other only through the cluster. It needs AllOrders or
	// Thorough.
	Reduce bool
	// Kills is how often in a run a Process may die, between calls or at any request. These kills need no fault class,
	// and Sites, Depth and Most do not apply to them.
	Kills int
	// Thorough is AllOrders, and also pauses, expiries, goroutines and late writes. A task can be paused until a lease, a
	// TTL or a deadline has expired; the calls of goroutines are steps; and a write whose call has failed can arrive
	// between any two later steps. Without Reduce, the code between two calls is a step too.
	Thorough bool
	// Expiries is how often in a run Thorough may pause tasks until something has expired; 0 means no limit. Set it if a
	// task starts over after an expiry, because the search would otherwise never end.
	Expiries int
	// NoExpiries rules out the pause of AllOrders, for a test that assumes that its leases, keys and records outlast it.
	// The search then misses every bug that needs an expiry.
	NoExpiries bool
}

// budget names the bound that limits the nonzero choices at a site.
type budget uint8

const (
	notVaried budget = iota
	unlimited
	byMost
	byReorderings
	byKills
	numBudgets
)

// budgets returns the budget of each site.
func (b *Bounds) budgets() (of [numSites]budget) {
	if len(b.Sites) == 0 {
		for site := range of {
			of[site] = byMost
		}
	}
	for _, site := range b.Sites {
		of[site] = byMost
	}
	switch {
	case b.AllOrders:
		of[SiteReorder], of[SiteWorkload] = unlimited, unlimited
	case b.Reorderings > 0:
		of[SiteReorder] = byReorderings
	default:
		of[SiteReorder] = notVaried
	}
	if b.Kills > 0 {
		of[SiteKill] = byKills
	}
	of[SiteSetUp] = unlimited
	return of
}

// Coverage describes the runs that an [Exhaustive] has finished.
type Coverage struct {
	// Runs holds the number of runs with 0, 1, 2, … deviations.
	Runs []int
	// Calls is the largest number of opportunities for a reordering in one run.
	Calls int
	// CutByDepth, CutByMost and CutByReorderings are set if that bound has excluded a sequence.
	CutByDepth, CutByMost, CutByReorderings bool
	// Depth is the smallest [Bounds].Depth that would not have cut these runs. It is 0 unless CutByDepth is set.
	Depth int
	// CutByKills is set if [Bounds].Kills has excluded a sequence.
	CutByKills bool
	// Diverged counts the runs that did not repeat the decisions of the run that they were to extend. The scenario is
	// then not deterministic, and sequences may be missing.
	Diverged int
	// Untried is the number of known alternatives that no run has taken yet.
	Untried int
}
