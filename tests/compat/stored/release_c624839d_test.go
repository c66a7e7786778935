package stored

// The file of release c624839d, in the folder of that name: a dump of a table whose records expire. The permit 1 never
// expires, 2 and 3 expire a minute after the simulated clock starts, and 4 an hour after it.

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

type permit struct {
	ID      int
	Plate   string
	Expires time.Time
}

var (
	permitSpace = tuple.New("permit")
	permitIDs   = tuple.Of1[int](permitSpace.Sub("id"))
	plates      = tuple.Of1[string](permitSpace.Sub("plate"))
	permits     = table.New(tuple.Space(permitIDs), func(p permit) []byte { return permitIDs.Key(p.ID) },
		table.Unique(tuple.Space(plates), func(p permit) []byte { return plates.Key(p.Plate) }),
		table.Expiring(permitSpace.Sub("expiry"), func(p permit) time.Time { return p.Expires }))
)

func (s source) grant(p permit) error {
	return s.db.Update(s.Context(), func(ctx context.Context, tx *tikvx.Txn) error { return permits.Insert(ctx, tx, p) })
}

// A later release hides, replaces and sweeps the stored records when their time has come, and no others.
func TestStoredPermitsExpire(t *testing.T) {
	text, err := os.ReadFile(file(filepath.Join("c624839d", "permits.jsonl")))
	ok(t, err)
	withSource(t, sim.Config{}, func(s source) {
		ctx := s.Context()
		_, err := dump.Load(ctx, s.db, bytes.NewReader(text), dump.LoadOptions{})
		s.NoErr(err)
		state := func() string {
			live, stored := []int{}, 0
			for p, err := range permits.Scan(ctx, s.now(), table.Query{Range: permitIDs.Range()}) {
				s.NoErr(err)
				live = append(live, p.ID)
			}
			for _, err := range s.now().Scan(ctx, tikvx.Within(permitIDs.Range())) {
				s.NoErr(err)
				stored++
			}
			s.NoErr(permits.Check(ctx, s.now()))
			return fmt.Sprint(live, stored)
		}
		equal(t, "as loaded", state(), "[1 2 3 4] 4")
		time.Sleep(2 * time.Minute)
		equal(t, "after two minutes", state(), "[1 4] 4")
		equal(t, "a live plate", table.Taken(s.grant(permit{ID: 5, Plate: "D"}), tuple.Space(plates)), true)
		s.NoErr(s.grant(permit{ID: 5, Plate: "B"}))
		s.NoErr(permits.Sweep(ctx, s.db))
		equal(t, "after a sweep", state(), "[1 4 5] 3")
	})
}
