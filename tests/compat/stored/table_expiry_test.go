package stored

// The file "table/tickets.jsonl" is a dump from the version that introduced Expiring, with the position of a sweep. The
// ticket 1 never expires, 2 expires in the year 2100, and 3 had expired but was not swept yet.

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

type expiringTicket struct {
	ID      int
	Seat    string
	Expires time.Time
}

var (
	ticketIDs   = tuple.Of1[int](tuple.New("tickets").Sub("id"))
	ticketSeats = tuple.Of1[string](tuple.New("tickets").Sub("seat"))

	expiringTickets = table.New(tuple.Space(ticketIDs), func(t expiringTicket) []byte { return ticketIDs.Key(t.ID) },
		table.Unique(tuple.Space(ticketSeats), func(t expiringTicket) []byte { return ticketSeats.Key(t.Seat) }),
		table.Expiring(tuple.New("tickets").Sub("expiry"), func(t expiringTicket) time.Time { return t.Expires }))
)

func TestStoredTableHasRecordsThatExpire(t *testing.T) {
	f, err := os.Open(file("table/tickets.jsonl"))
	ok(t, err)
	defer f.Close()
	try(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		now := func() *tikvx.Snapshot {
			s, err := db.Snapshot(ctx)
			w.NoErr(err)
			return s
		}
		_, err := dump.Load(ctx, db, f, dump.LoadOptions{})
		w.NoErr(err)
		time.Sleep(time.Hour) // the simulated clock has started over
		w.NoErr(expiringTickets.Check(ctx, now()))

		var ids []int
		for ticket, err := range expiringTickets.Scan(ctx, now(), table.Query{Range: ticketIDs.Range()}) {
			w.NoErr(err)
			ids = append(ids, ticket.ID)
		}
		equal(t, "the live tickets", fmt.Sprint(ids), "[1 2]")
		_, err = now().Get(ctx, ticketIDs.Key(3))
		w.NoErr(err)
		w.NoErr(expiringTickets.Sweep(ctx, db))
		_, err = now().Get(ctx, ticketIDs.Key(3))
		equal(t, "swept", errors.Is(err, tikvx.ErrNotFound), true)

		w.NoErr(putRecord(w, db, expiringTickets, expiringTicket{ID: 4, Seat: "c"}))
		err = putRecord(w, db, expiringTickets, expiringTicket{ID: 5, Seat: "b"})
		equal(t, "a duplicate", table.Taken(err, tuple.Space(ticketSeats)), true)
		w.NoErr(expiringTickets.Check(ctx, now()))
	})
}
