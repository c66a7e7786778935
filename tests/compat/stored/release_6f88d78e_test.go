package stored

// The files of release 6f88d78e, in the folder of that name: a dump of a described table, a cursor after its second
// boat in Kiel, and a dump of a feed with its list of effects. The boat without a name expires a minute after the
// simulated clock starts.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/feed"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

func file6f88d78e(name string) string { return file(filepath.Join("6f88d78e", name)) }

type boat struct {
	ID      int64
	Name    string `json:"name"`
	Harbour string
	Flags   []string
	Crew    map[string]int `json:",omitempty"`
	Motto   string         `json:",omitempty"`
	Leaves  time.Time
}

// plainBoat is the record of a program that lacks the members Crew and Motto.
type plainBoat struct {
	ID      int64
	Name    string `json:"name"`
	Harbour string
	Flags   []string
	Leaves  time.Time
}

var (
	boatSpace = tuple.New("boat")
	boatIDs   = tuple.Of1[int64](boatSpace.Sub("id"))
	boatNames = tuple.Of1[string](boatSpace.Sub("name"))
	harbours  = tuple.Of2[string, string](boatSpace.Sub("harbour"))
	boatFlags = tuple.Of1[string](boatSpace.Sub("flag"))
)

func defineBoats[R any](byHarbour ...string) *table.Table[R] {
	return table.Define[R](boatSpace, table.ID(boatIDs, "ID"), table.UniqueOn(boatNames, "Name").OmitZero(),
		table.On(harbours, byHarbour...), table.On(boatFlags, "Flags"), table.ExpiresAt(boatSpace.Sub("leaves"), "Leaves"))
}

func (s source) loadFrom(name string, opts dump.LoadOptions) error {
	text, err := os.ReadFile(name)
	s.NoErr(err)
	_, err = dump.Load(s.Context(), s.db, bytes.NewReader(text), opts)
	return err
}

// A later release reads, pages and writes the table without a Build, and respects its stored description.
func TestRelease_6f88d78e_Table(t *testing.T) {
	boats := defineBoats[boat]("Harbour", "Name")
	cursor, err := os.ReadFile(file6f88d78e("cursor.txt"))
	ok(t, err)
	withSource(t, sim.Config{}, func(s source) {
		ctx := s.Context()
		s.NoErr(s.loadFrom(file6f88d78e("boats.jsonl"), dump.LoadOptions{}))
		ids := func(q table.Query) string {
			page, _, err := boats.Page(ctx, s.now(), q)
			s.NoErr(err)
			var all []int64
			for _, b := range page {
				all = append(all, b.ID)
			}
			return fmt.Sprint(all)
		}
		inKiel := table.Query{Range: harbours.With("Kiel").Range(), Limit: 2, Cursor: string(cursor)}
		equal(t, "after the cursor", ids(inKiel), "[3]")
		equal(t, "by a flag", ids(table.Query{Range: boatFlags.With("red").Range(), Limit: 9}), "[1 3]")
		equal(t, "as loaded", ids(table.Query{Range: boatIDs.Range(), Limit: 9}), "[1 2 3 1152921504606846976]")
		brant, err := boats.Get(ctx, s.now(), boatNames.Key("Brant"))
		equal(t, "by its name", fmt.Sprint(brant.Motto, err), "<ö&><nil>")

		move := func(t *table.Table[plainBoat], id int64) error {
			return s.db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
				return t.Update(ctx, tx, boatIDs.Key(id), func(b *plainBoat) error { b.Harbour = "Riga"; return nil })
			})
		}
		plain := defineBoats[plainBoat]("Harbour", "Name")
		equal(t, "a write that would erase the crew", errors.Is(move(plain, 1), table.ErrOutdated), true)
		equal(t, "another definition", errors.Is(move(defineBoats[plainBoat]("Name", "Harbour"), 3), table.ErrOutdated), true)
		s.NoErr(move(plain, 3))
		time.Sleep(2 * time.Minute)
		s.NoErr(boats.Sweep(ctx, s.db))
		equal(t, "after the expiry", ids(table.Query{Range: harbours.Range(), Limit: 9}), "[1 2 3]")
		s.NoErr(boats.Check(ctx, s.now()))
	})
}

// A later release knows from the stored list where a feed's effects lie, and continues the feed.
func TestRelease_6f88d78e_Feed(t *testing.T) {
	withSource(t, sim.Config{}, func(s source) {
		s.label(1, "1")
		s.label(20, "2")
		err := s.loadFrom(file6f88d78e("feed.jsonl"), dump.LoadOptions{Range: tikvx.PrefixRange([]byte("track/seen"))})
		equal(t, "the effects without the feed's key", errors.Is(err, tikvx.ErrBlocked), true)
		s.NoErr(s.loadFrom(file6f88d78e("feed.jsonl"), dump.LoadOptions{}))
		s.NoErr(s.track("listed", parcels, feed.Options{Existing: true}))
		seen, err := s.db.Get(s.Context(), seenKey("listed"))
		equal(t, "the effects", fmt.Sprint(string(seen), err), "a1 b1 c1 d1 a2 b2 c2 d2 <nil>")
	})
}
