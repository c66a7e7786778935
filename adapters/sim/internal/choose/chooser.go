package choose

// Chooser makes the nondeterministic decisions of a simulation. Choose returns a value in [0, n), where n is at least
// 2. The value 0 always selects the fault-free alternative: no fault, the shortest delay, or the first element of a
// list. A Chooser is called from one goroutine.
type Chooser interface {
	Choose(site Site, n int) int
}

// Boring is a chooser that always returns 0 and therefore injects no faults.
type Boring struct{}

// Choose implements [Chooser].
func (Boring) Choose(Site, int) int { return 0 }

// ChooserFunc adapts a function to a [Chooser]. For example, a property test can draw the decisions with
//
//	choose.ChooserFunc(func(site choose.Site, n int) int { return rapid.IntRange(0, n-1).Draw(t, site.String()) })
//
// so that a failing run shrinks to a few decisions.
type ChooserFunc func(site Site, n int) int

// Choose implements [Chooser].
func (f ChooserFunc) Choose(site Site, n int) int { return f(site, n) }
