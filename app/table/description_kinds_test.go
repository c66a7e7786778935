package table_test

import (
	"net/netip"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app/table"
)

// typed is a record whose Field has another type in each release.
type typed[T any] struct {
	ID, Name string
	Field    T
}

// retype checks whether a release may change the type of a field. path is that of the member if not.
func retype[Old, New any](t *testing.T, path string) {
	old, next := define[typed[Old]](), define[typed[New]]()
	run(t, func(w world) {
		w.do(save(old, typed[Old]{ID: "1"}))
		write := save(next, typed[New]{ID: "2"})
		if path != "" {
			require.ErrorContains(w, w.refuses(table.ErrOutdated, write), `stores the member "`+path+`" as another kind`)
			require.ErrorIs(w, build(w, next), table.ErrOutdated)
			w.NoErr(next.DropUndeclared(w.ctx, w.db))
			w.refuses(table.ErrOutdated, touch(old, "1"))
		}
		w.do(write)
		w.NoErr(build(w, next))
	})
}

func TestMemberKeepsItsKindOfValue(t *testing.T) {
	retype[string, int](t, "Field")
	retype[int, bool](t, "Field")
	retype[struct{ City string }, map[string]string](t, "Field")
	retype[[]string, map[string]string](t, "Field")
	retype[[]string, []int](t, "Field")
	retype[string, []string](t, "Field")
	retype[[]struct{ Zip int }, []*struct{ Zip string }](t, "Field.Zip")

	retype[int, *float32](t, "")
	retype[string, uuid.UUID](t, "")
	retype[*string, time.Time](t, "")
	retype[[2]int, []int](t, "")
	retype[int, any](t, "")
	retype[netip.Addr, int](t, "")
}

// nil, as in "no limit", must not become a limit of 0.
func TestEarlierReleaseKeepsNullInAnOptionalMember(t *testing.T) {
	old, next := define[typed[int]](), define[typed[*int]]()
	run(t, func(w world) {
		w.do(save(old, typed[int]{ID: "0"}), save(next, typed[*int]{ID: "1"}))
		w.do(change(old, "1", func(r *typed[int]) { r.Name = "Ada" }))
		require.Equal(w, typed[*int]{ID: "1", Name: "Ada"}, read(w, next, "1"))
	})
}

// A cached catalog permits no write that it would forbid if it were stored, and forbids none.
func TestCachedDescriptionDoesNotDecideAboutKinds(t *testing.T) {
	old, next := define[typed[string]]().WithCachedCatalog(), define[typed[int]]().WithCachedCatalog()
	run(t, func(w world) {
		w.do(save(old, typed[string]{ID: "1"}), touch(old, "1"))
		w.NoErr(next.DropUndeclared(w.ctx, w.db))
		w.do(save(next, typed[int]{ID: "2"}))
	})
}
