package proptest

import (
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/app"
)

// TestKeyspaceChangesNothing checks that a script has the same results with and without a keyspace. Each commit is a
// single request here, because the order of several requests depends on timing, and that order decides the commit's
// error and its leftover locks.
func TestKeyspaceChangesNothing(t *testing.T) {
	for _, d := range []*scriptGenerator{&optimistic, &locking, &rawKeys} {
		rapid.Check(t, func(t *rapid.T) {
			s := d.script(t)
			s.setup.seed, s.setup.faults, s.setup.inKeyspace = 0, 0, true
			if d != &rawKeys {
				s.setup.splits, s.setup.batch = nil, 0
			}
			s.steps = slices.DeleteFunc(s.steps, func(st step) bool { // drop steps whose results depend on timing
				return st.isOutage() || d != &rawKeys && st.who == "cluster" ||
					st.within > 0 && st.who != "cluster" || st.cancel > 0 || st.wait > 0 || st.ttl > 0
			})
			for i := range s.steps { // a keyspace has no column families
				s.steps[i].flags = slices.DeleteFunc(s.steps[i].flags, func(f string) bool { return f == "lock-family" })
			}
			confined, err := play(s, nil)
			require.NoError(t, err)
			s.setup.inKeyspace = false
			free, err := play(s, nil)
			require.NoError(t, err)
			for i, r := range free.results {
				c := confined.results[i]
				require.Equal(t, formatPairs(r.pairs), formatPairs(c.pairs), "%v", r.step)
				require.Equal(t, code(r.err), code(c.err), "%v: %v, %v", r.step, r.err, c.err)
			}
		})
	}
}

// code returns the code of an error, with ErrConflict mapped to ErrUnavailable. A call that waits for a lock until its
// deadline returns either code, depending on whether its last attempt had just ended with a conflict.
func code(err error) app.Code {
	var e *app.Error
	switch {
	case !errors.As(err, &e):
		return 0
	case errors.Is(err, app.ErrConflict):
		return app.ErrUnavailable
	}
	return e.Code
}
